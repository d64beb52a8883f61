//! Probable mistakes, which are refused under the name `pintle` before anything is sent.

use super::run_as;

/// Returns the errors of a command; `None` if it waits for the server. `''` is an empty argument.
fn refusal(is_pintle: bool, line: &str, input: &'static str) -> Option<String> {
    let words = line.split(' ').map(|word| if word == "''" { "" } else { word });
    let words: Vec<_> = words.chain(["--command-timeout=5ms"]).collect();
    let (code, _, errors) = run_as(is_pintle, &words, &[], input.as_bytes());
    assert_ne!(code, 0, "{line}");
    Some(errors).filter(|errors| !errors.contains("deadline exceeded"))
}

/// Each row has the command, its input, and a part of the remedy.
const MISTAKES: &[(&str, &str, &str)] = &[
    ("del a z", "", "add --range"),
    ("del --prefix ''", "", "add --range"),
    ("del --from-key ''", "", "add --range"),
    ("txn", "\ndel a z\n\n\n", "add --range"),
    ("txn", "\n\ndel --prefix \"\"\n\n", "add --range"),
    ("txn", "\nput room Hall # 5\n\n\n", "put the value in quotes"),
    ("txn", "\nput k 'v' # --lease=1f\n\n\n", "in front of the #"),
    ("role grant-permission r read --prefix ''", "", "--from-key ''"),
    ("user add u:", "", "`pintle user add u --no-password`"),
    ("user add u: --new-user-password=", "", "`pintle user add u --no-password`"),
    ("user add u: --no-password", "", "`pintle user add u --no-password`"),
];

#[test]
fn pintle_refuses_probable_mistakes() {
    for (line, input, remedy) in MISTAKES {
        let errors = refusal(true, line, input).expect(line);
        assert!(errors.contains(remedy), "{line}: {errors}");
    }
}

#[test]
fn etcdctl_accepts_them() {
    // At the same time, because some of them pause.
    std::thread::scope(|scope| {
        for (line, input, _) in MISTAKES {
            scope.spawn(move || assert_eq!(refusal(false, line, input), None, "{line}"));
        }
    });
}

#[test]
fn pintle_accepts_what_was_meant() {
    for (line, input) in [
        ("del a", ""),
        ("del a z --range", ""),
        ("del --prefix a", ""),
        ("del --prefix '' --range", ""),
        ("txn", "\ndel a z --range\nput a 'Hall # 5'\nput b 'v' # a - b\nput c #fff\n\n\n"),
        ("txn", "\nput k 'v' --lease=1f # comment\n\n\n"),
        ("role grant-permission r read --from-key ''", ""),
        ("role grant-permission r read --prefix /shop", ""),
        ("role revoke-permission r --prefix ''", ""),
        ("user add u:p:", ""),
        ("user add system:u --no-password", ""),
        ("grant shop /shop/", ""),
    ] {
        assert_eq!(refusal(true, line, input), None, "{line}");
    }
}

#[test]
fn grant_refuses_a_prefix_that_is_not_what_it_seems() {
    for (line, remedy) in [
        ("grant shop /shop", r#"write "/shop/""#),
        ("grant shop /shop --read-only", "grant-permission shop read --prefix /shop`"),
        ("grant app app:$x", "--prefix 'app:$x'`"),
        ("grant blog /blog/*", r#"write "/blog/""#),
        ("grant blog /blog*/", "ends with a slash"),
        ("grant all ''", "grant-permission all readwrite --from-key ''`"),
    ] {
        let errors = refusal(true, line, "").expect(line);
        assert!(errors.contains(remedy), "{line}: {errors}");
    }
}

#[test]
fn no_prompt_takes_an_empty_password() {
    for line in ["user add u", "user add u --new-user-password=", "user passwd u"] {
        for line in [line.to_owned(), format!("{line} --interactive=false")] {
            for input in ["", "\n\n", " \r\n \r\n", "\u{feff}\n\n"] {
                let errors = refusal(true, &line, input).expect(&line);
                assert!(errors.contains("empty password"), "{line}: {errors}");
            }
        }
    }
}

#[test]
fn commands_of_the_v2_api_refuse_an_empty_password_and_a_context() {
    for (line, context, remedy) in
        [("user add u:", "", "give one"), ("rm k", "staging", "with --endpoints")]
    {
        let words: Vec<_> = ["--no-sync"].into_iter().chain(line.split(' ')).collect();
        let variables = [("ETCDCTL_API", "2"), ("ETCDCTL_CONTEXT", context)];
        let (code, _, errors) = run_as(true, &words, &variables, &b""[..]);
        assert!(code == 1 && errors.contains(remedy), "{line}: {errors}");
    }
}
