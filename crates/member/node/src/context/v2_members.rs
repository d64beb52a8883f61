//! The answers of the other members about the v2 API. etcd 3.6 and newer stop when they apply a v2
//! request of a client, so writes are refused while there is such a member.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use pintle_env::Unpoisoned as _;
use pintle_state::Version;

use crate::{Error, PeerVersion};

/// The last version of etcd with the v2 API, and the cluster version of new clusters with it.
pub(crate) const LAST_V2_VERSION: Version = Version::new(3, 5);

/// The answer of another member to the question whether it supports v2 requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum V2Support {
    /// It applies them, and has this value of `--enable-v2`.
    Option(bool),
    /// It applies them, and does not report its option: etcd 3.5 or older.
    Supported,
    /// It stops when it applies one.
    Unsupported(Version),
}

/// Returns the answer in the versions of a member, or `None` if they are malformed.
pub(crate) fn v2_support(versions: &PeerVersion) -> Option<V2Support> {
    if let Some(is_enabled) = versions.v2_enabled {
        return Some(V2Support::Option(is_enabled));
    }
    let server: Version = versions.server.parse().ok()?;
    let is_supported = server.to_minor() <= LAST_V2_VERSION;
    Some(if is_supported { V2Support::Supported } else { V2Support::Unsupported(server) })
}

/// The last answers of the other members about the v2 API.
#[derive(Debug, Default)]
pub(crate) struct V2Members {
    /// `--enable-v2`.
    pub(crate) is_enabled: bool,
    answers: Mutex<Answers>,
}

#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// The last answers of the current members.
    last: BTreeMap<String, V2Support>,
    /// The reason to refuse writes: a member that answers now and does not support them.
    refusal: Option<Error>,
}

/// Members to warn about, because their answer has changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Warnings {
    /// Members with another value of `--enable-v2`.
    pub(crate) without_option: Vec<String>,
    /// Members that do not support v2 requests.
    pub(crate) unsupported: Vec<String>,
}

impl Answers {
    /// Records the answers of all other members, `None` for those that did not answer. Returns the
    /// lists of members that have changed and are not empty.
    pub(crate) fn record(&mut self, answers: Vec<(String, Option<V2Support>)>) -> Warnings {
        let before = self.members();
        let refusal = answers.iter().find_map(|(member, answer)| match answer {
            Some(V2Support::Unsupported(version)) => {
                Some(Error::V2Unsupported { member: member.clone(), version: *version })
            }
            _ => None,
        });
        let last = answers.into_iter().filter_map(|(member, answer)| {
            let answer = answer.or_else(|| self.last.get(&member).copied())?;
            Some((member, answer))
        });
        *self = Self { last: last.collect(), refusal };
        let mut now = self.members();
        if now.without_option == before.without_option {
            now.without_option.clear();
        }
        if now.unsupported == before.unsupported {
            now.unsupported.clear();
        }
        now
    }

    fn members(&self) -> Warnings {
        let mut found = Warnings::default();
        for (member, answer) in &self.last {
            match answer {
                V2Support::Option(false) => found.without_option.push(member.clone()),
                V2Support::Unsupported(_) => found.unsupported.push(member.clone()),
                V2Support::Option(true) | V2Support::Supported => {}
            }
        }
        found
    }
}

impl V2Members {
    pub(crate) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, ..Self::default() }
    }

    pub(crate) fn answers(&self) -> MutexGuard<'_, Answers> {
        self.answers.lock().unpoisoned()
    }

    /// Returns an error if a v2 request would stop another member.
    pub(crate) fn check_write(&self) -> Result<(), Error> {
        self.answers().refusal.clone().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(minor: u64) -> Version {
        Version::new(3, minor)
    }

    #[test]
    fn etcd_3_6_and_newer_do_not_support_v2_requests() {
        let support = |server: &str, v2_enabled| {
            let (server, cluster) = (server.to_owned(), "3.5.0".to_owned());
            v2_support(&PeerVersion { server, cluster, v2_enabled })
        };
        assert_eq!(support("3.4.23", None), Some(V2Support::Supported));
        assert_eq!(support("3.5.33", None), Some(V2Support::Supported));
        assert_eq!(support("3.6.0", None), Some(V2Support::Unsupported(at(6))));
        assert_eq!(support("3.7.1", Some(false)), Some(V2Support::Option(false)));
        assert_eq!(support("3.5.0", Some(true)), Some(V2Support::Option(true)));
        assert_eq!(support("", None), None);
    }

    fn answer(member: &str, answer: Option<V2Support>) -> (String, Option<V2Support>) {
        (member.to_owned(), answer)
    }

    #[test]
    fn each_change_of_the_other_members_is_warned_about_once() {
        let mut answers = Answers::default();
        let enabled = Some(V2Support::Option(true));
        let disabled = Some(V2Support::Option(false));
        let warning = |members: &[&str]| Warnings {
            without_option: members.iter().map(|&member| member.to_owned()).collect(),
            unsupported: Vec::new(),
        };
        let mut record = |a, b| answers.record(vec![answer("a", a), answer("b", b)]);
        assert_eq!(record(enabled, Some(V2Support::Supported)), warning(&[]));
        assert_eq!(record(disabled, enabled), warning(&["a"]));
        assert_eq!(record(disabled, enabled), warning(&[]));
        assert_eq!(record(None, enabled), warning(&[]), "its last answer counts");
        assert_eq!(record(disabled, enabled), warning(&[]));
        assert_eq!(record(disabled, disabled), warning(&["a", "b"]));
        assert_eq!(record(enabled, enabled), warning(&[]));
        assert_eq!(record(disabled, enabled), warning(&["a"]));
    }

    #[test]
    fn writes_are_refused_while_a_member_answers_that_would_stop() {
        let members = V2Members::new(true);
        let record = |b| {
            let answers = vec![answer("a", Some(V2Support::Supported)), answer("b (2)", b)];
            members.answers().record(answers)
        };
        assert_eq!(members.check_write(), Ok(()));
        let unsupported = Some(V2Support::Unsupported(at(7)));
        assert_eq!(record(unsupported).unsupported, ["b (2)"]);
        let refusal = members.check_write().expect_err("the member would stop").to_string();
        assert!(refusal.contains("b (2)") && refusal.contains("3.7.0"), "{refusal}");
        record(None);
        assert_eq!(members.check_write(), Ok(()), "members that do not answer block nothing");
        assert_eq!(record(unsupported), Warnings::default());
        assert!(members.check_write().is_err());
        record(Some(V2Support::Option(false)));
        assert_eq!(members.check_write(), Ok(()));
    }
}
