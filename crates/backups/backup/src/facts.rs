//! The facts from which the owner of a target follows.
//!
//! ```text
//! v1/owners/restored_HISTORY_SOURCE-INDEX-TIME
//!          /emptied_HISTORY_NUMBER
//!          /claim_NUMBER_HISTORY_OTHER
//! ```
//!
//! Each is an empty object that is never deleted. Its name has everything, because its content may
//! be archived, or need a retired key.

use std::fmt;

use crate::names::ROOT;
use crate::{HistoryEnd, HistoryId};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fact {
    /// A history was restored from another one, which had this extent then.
    Restored { history: HistoryId, source: HistoryEnd },
    /// A member has found its earlier uploads gone. A claim with at least this number accepts that.
    Emptied { history: HistoryId, claim: u64 },
    /// A claim has seen another history. The one that names its own history twice is written last,
    /// and makes all of the same number count.
    Claim { number: u64, history: HistoryId, other: HistoryId },
}

impl Fact {
    /// Returns `None` unless a member could have written exactly this name.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (text, id) = (name.strip_prefix(ROOT)?.strip_prefix("/owners/")?, HistoryId::parse);
        let fact = match text.split('_').collect::<Vec<_>>()[..] {
            ["restored", history, source] => {
                Self::Restored { history: id(history)?, source: HistoryEnd::parse(source)? }
            }
            ["emptied", history, claim] => {
                Self::Emptied { history: id(history)?, claim: claim.parse().ok()? }
            }
            ["claim", number, history, other] => Self::Claim {
                number: number.parse().ok()?,
                history: id(history)?,
                other: id(other)?,
            },
            _ => return None,
        };
        (fact.to_string() == name).then_some(fact)
    }

    /// Returns the histories that it names.
    pub(crate) fn histories(self) -> [HistoryId; 2] {
        match self {
            Self::Restored { history, source } => [history, source.history],
            Self::Emptied { history, .. } => [history, history],
            Self::Claim { history, other, .. } => [history, other],
        }
    }
}

impl fmt::Display for Fact {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{ROOT}/owners/")?;
        match self {
            Self::Restored { history, source } => write!(out, "restored_{history}_{source}"),
            Self::Emptied { history, claim } => write!(out, "emptied_{history}_{claim}"),
            Self::Claim { number, history, other } => {
                write!(out, "claim_{number}_{history}_{other}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_keep_their_names() {
        for name in [
            "restored_00000000000000ab.0_00000000000000cd.2-17-1000",
            "emptied_00000000000000ab.1_2",
            "claim_3_00000000000000ab.0_00000000000000cd.2",
        ] {
            let name = format!("v1/owners/{name}");
            assert_eq!(Fact::parse(&name).map(|fact| fact.to_string()), Some(name.clone()));
            assert_eq!(Fact::parse(&format!("{name}.tmp")), None);
        }
    }
}
