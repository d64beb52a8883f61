//! `/debug/pprof/...`, with `--enable-pprof`: the command line and the threads.
//!
//! etcd's profiles are made by Go's runtime. This server has none, so a request for a profile fails
//! with a text that says so, and the index names an alternative.

use bytes::Bytes;
use http::{Response, StatusCode};

use crate::http_response::{TEXT, text_response, typed_response};

const INDEX: &str = "/debug/pprof/\n\ncmdline: the command line, with zeros between the words\n\
                     goroutine?debug=1: the threads\n\n\
                     There are no profiles of Go here. To see where time goes: perf record -g -p \
                     PID\n";
const PROFILES: [&str; 8] =
    ["allocs", "block", "heap", "mutex", "profile", "symbol", "threadcreate", "trace"];

/// Returns the page with this name below `/debug/pprof/`; `None` if etcd has no such page either.
///
/// The pages need no login, so `command_line` must have no secrets.
pub fn answer(path: &str, query: &str, command_line: &[String]) -> Option<Response<Bytes>> {
    Some(match path {
        "" => typed_response(StatusCode::OK, TEXT, INDEX),
        "cmdline" => typed_response(StatusCode::OK, TEXT, command_line.join("\0")),
        "goroutine" if query.split('&').any(|it| it.starts_with("debug=") && it != "debug=0") => {
            typed_response(StatusCode::OK, TEXT, threads())
        }
        "goroutine" => no_profile(path),
        _ if PROFILES.contains(&path) => no_profile(path),
        _ => return None,
    })
}

fn no_profile(name: &str) -> Response<Bytes> {
    let text = format!("there is no profile {name:?}: this server is not a Go program\n");
    text_response(StatusCode::NOT_IMPLEMENTED, text)
}

/// Returns the number and the names of all threads.
fn threads() -> String {
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
    let mut names: Vec<_> = names.collect();
    names.sort();
    format!("threads: {}\n{}", names.len(), names.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(path: &str, query: &str) -> Option<u16> {
        answer(path, query, &[]).map(|answer| answer.status().as_u16())
    }

    #[test]
    fn profiles_of_go_are_not_implemented() {
        assert_eq!(code("", ""), Some(200));
        assert_eq!(code("cmdline", ""), Some(200));
        assert_eq!(code("goroutine", "debug=2"), Some(200));
        assert_eq!(code("goroutine", ""), Some(501));
        assert_eq!(code("heap", "debug=1"), Some(501));
        assert_eq!(code("nothing", ""), None);
    }
}
