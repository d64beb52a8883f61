use std::path::Path;

use pintle_cli::{FlagKind, flag};
use pintle_state::Version;

use super::{Command, Context, Failure};

/// The oldest version whose files can be migrated.
const OLDEST: Version = Version::new(3, 5);

pub(super) const COMMAND: Command = Command {
    usage: "migrate",
    short: "Converts the files of a stopped member for another version of etcd",
    flags: &[
        flag("data-dir", FlagKind::Path, "", "the member's data directory").required(),
        flag(
            "force",
            FlagKind::Bool,
            "",
            "set the version even if the data does not fit it; etcd may then fail to start",
        ),
        flag(
            "target-version",
            FlagKind::Text,
            "",
            "the version to convert to, as MAJOR.MINOR: 3.5 or later",
        )
        .required(),
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let flags = &context.arguments.flags;
    let target = parse_target(flags.text("target-version")).map_err(Failure::bad_arguments)?;
    let data_dir = Path::new(flags.path("data-dir"));
    Ok(crate::migrate(&context.opener, data_dir, target, flags.bool("force"))?)
}

/// Parses a version of the form `X.Y`. The errors have etcdutl's texts.
fn parse_target(text: &str) -> Result<Version, String> {
    let parts: Vec<_> = text.split('.').collect();
    let [major, minor] = parts.as_slice() else {
        return Err(format!("wrong target version format, expected \"X.Y\", got {text:?}"));
    };
    let number = |part: &str| {
        let is_number = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        let reason = match part.parse::<i64>() {
            Ok(number) if is_number => return Ok(number.unsigned_abs()),
            Err(_) if is_number => "value out of range",
            _ => "invalid syntax",
        };
        Err(format!("failed to parse target version: strconv.ParseInt: parsing {part:?}: {reason}"))
    };
    let version = Version::new(number(major)?, number(minor)?);
    if version < OLDEST {
        return Err(format!("target version {text:?} not supported. Minimal \"3.5\""));
    }
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_versions_with_the_errors_of_etcdutl() {
        assert_eq!(parse_target("3.7"), Ok(Version::new(3, 7)));
        assert_eq!(parse_target("03.06"), Ok(Version::new(3, 6)));
        for (text, error) in [
            ("", "wrong target version format, expected \"X.Y\", got \"\""),
            ("3", "wrong target version format, expected \"X.Y\", got \"3\""),
            ("3.7.1", "wrong target version format, expected \"X.Y\", got \"3.7.1\""),
            (
                "a.b",
                "failed to parse target version: strconv.ParseInt: parsing \"a\": invalid syntax",
            ),
            (
                "3.x",
                "failed to parse target version: strconv.ParseInt: parsing \"x\": invalid syntax",
            ),
            (
                "3.9223372036854775808",
                "failed to parse target version: strconv.ParseInt: parsing \
                 \"9223372036854775808\": value out of range",
            ),
            ("3.4", "target version \"3.4\" not supported. Minimal \"3.5\""),
        ] {
            assert_eq!(parse_target(text), Err(error.to_owned()), "{text}");
        }
    }
}
