use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_print::text::quote;
use pintle_proto::etcdserverpb::WatchCreateRequest;
use pintle_proto::key_range;

use crate::{Context, Error};

/// The key and range end from `ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END`; empty if unset.
#[derive(Debug, Default)]
pub(super) struct Environment {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
}

impl Environment {
    /// Reads the variables.
    pub(super) fn read(context: &Context) -> Result<Environment, Error> {
        let read = |name| {
            let value = context.variable(name);
            value.map_or_else(Bytes::new, |value| Bytes::copy_from_slice(value.as_bytes()))
        };
        let (key, range_end) = (read("ETCDCTL_WATCH_KEY"), read("ETCDCTL_WATCH_RANGE_END"));
        if key.is_empty() && !range_end.is_empty() {
            return Err(Error::bad_arguments(format!(
                "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
                quote(&range_end)
            )));
        }
        Ok(Environment { key, range_end })
    }
}

/// The watched keys, and the command to run for each event.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Target {
    pub(super) request: WatchCreateRequest,
    /// The command with its arguments; empty for none.
    pub(super) command: Vec<OsString>,
}

impl Target {
    /// Parses `[KEY] [RANGE_END] [-- COMMAND ...]`.
    pub(super) fn parse(arguments: &Arguments, environment: &Environment) -> Result<Target, Error> {
        let Arguments { flags, words, words_before_dashes } = arguments;
        let (keys, command) = match *words_before_dashes {
            Some(count) if count == words.len() => {
                return Err(Error::bad_arguments(
                    "bad number of arguments (found separator --, but no commands)",
                ));
            }
            Some(count) => words.split_at_checked(count).unwrap_or((words.as_slice(), &[])),
            None => (words.as_slice(), &[][..]),
        };
        let keys: Vec<_> = keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
        let (key, range_end) = match (keys.as_slice(), environment.key.is_empty()) {
            ([], true) => return Err(Error::bad_arguments("bad number of arguments")),
            ([], false) => (environment.key.clone(), environment.range_end.clone()),
            (_, false) => {
                return Err(Error::bad_arguments(
                    "bad number of arguments (found conflicting environment key)",
                ));
            }
            ([key, range_end], true) => (key.clone(), range_end.clone()),
            // etcdctl ignores all range ends if there are several.
            ([key, ..], true) => (key.clone(), Bytes::new()),
        };
        let has_prefix = flags.bool("prefix");
        if has_prefix && !range_end.is_empty() {
            return Err(Error::bad_arguments("`range_end` and `--prefix` are mutually exclusive"));
        }
        let (key, range_end) =
            if has_prefix { key_range::with_prefix(key) } else { (key, range_end) };
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: flags.int("rev"),
            progress_notify: flags.bool("progress-notify"),
            prev_kv: flags.bool("prev-kv"),
            ..WatchCreateRequest::default()
        };
        Ok(Target { request, command: command.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use pintle_cli::program::Request;

    use super::{Environment, Target};
    use crate::commands::PROGRAM;

    /// Parses a command line of `watch` with the key and range end from variables.
    fn parse(line: &str, key: &'static str, range_end: &'static str) -> Result<Target, String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let Request::Run(_, arguments) = PROGRAM.parse(&words) else { panic!("{line} is valid") };
        let environment = Environment { key: key.into(), range_end: range_end.into() };
        Target::parse(&arguments, &environment).map_err(|error| error.text)
    }

    #[test]
    fn takes_the_key_from_arguments_or_variables() {
        for (line, variables, keys, command) in [
            ("watch a", ("", ""), ("a", ""), &[][..]),
            ("watch a b", ("", ""), ("a", "b"), &[]),
            ("watch", ("k", ""), ("k", ""), &[]),
            ("watch --rev 1", ("k", "l"), ("k", "l"), &[]),
            ("watch a --prefix", ("", ""), ("a", "b"), &[]),
            (
                "watch a --rev 1 b -- echo watch --x",
                ("", ""),
                ("a", "b"),
                &["echo", "watch", "--x"],
            ),
            ("watch a -- a", ("", ""), ("a", ""), &["a"]),
            ("watch -- echo 1", ("k", "l"), ("k", "l"), &["echo", "1"]),
        ] {
            let target = parse(line, variables.0, variables.1).expect(line);
            let request = &target.request;
            assert_eq!(
                (&*request.key, &*request.range_end),
                (keys.0.as_bytes(), keys.1.as_bytes())
            );
            assert_eq!(target.command, command, "{line}");
        }
        let request =
            parse("watch a --rev 7 --prev-kv --progress-notify", "", "").map(|it| it.request);
        let request = request.expect("the arguments are valid");
        assert!(request.start_revision == 7 && request.prev_kv && request.progress_notify);
    }

    #[test]
    fn refuses_ambiguous_arguments() {
        for (line, key, expected) in [
            ("watch", "", "bad number of arguments"),
            ("watch -- echo", "", "bad number of arguments"),
            ("watch a --", "", "bad number of arguments (found separator --, but no commands)"),
            ("watch a", "k", "bad number of arguments (found conflicting environment key)"),
            ("watch a -- b", "k", "bad number of arguments (found conflicting environment key)"),
            ("watch a b --prefix", "", "`range_end` and `--prefix` are mutually exclusive"),
        ] {
            assert_eq!(parse(line, key, ""), Err(expected.to_owned()), "{line}");
        }
    }
}
