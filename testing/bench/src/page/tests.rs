//! Fills pages from predefined outputs of commands.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;

use super::{PageOptions, setup, update};

const PAGE: &str = "\
Measured with nothing yet.

## A day, or two

```
bench day --pintle $PINTLE --etcd $ETCD
```

| load | CPU ms | etcd | RSS MB | etcd |
|---|--:|--:|--:|--:|
| 300 a second | 7 | 7 | 7 | 7 |

## Failover

```
bench failover --pintle $PINTLE --etcd $ETCD  # unplugged
bench failover --pintle $PINTLE --etcd $ETCD --loss hang  # suspended
```

| the leader is | p50 ms | etcd |
|---|--:|--:|
| unplugged | | |
| suspended | | |

## Load

```
bench compare --pintle $PINTLE --etcd $ETCD  # one
```

| workload | one: requests/s | etcd | p99 ms | etcd |
|---|--:|--:|--:|--:|
| put | | | | |
| get | | | | |

```
bench nothing that is run
```

Text between a code block and a table.

| other | table |
|---|--:|
| stays | 1 |
";

/// Returns what a command with these arguments prints.
fn output(arguments: &str) -> &'static str {
    match arguments {
        "day --pintle p --etcd e" => {
            "Totals.\n\n| part | figure | pintle | etcd 3.7.1 | floor | pintle / etcd 3.7.1 |\n\
             |---|---|--:|--:|--:|--:|\n\
             | 300 a second | CPU ms | 50.0 | 200.4 | 9.0 | 0.25 |\n\
             | 300 a second | RSS MB | 150 | 100 | - | 1.50 |\n"
        }
        "failover --pintle p --etcd e" => {
            "| server | p50 ms |\n|---|--:|\n| pintle | 2 |\n| etcd 3.7.1 | 1068 |\n"
        }
        "failover --pintle p --etcd e --loss hang" => {
            "| server | p50 ms |\n|---|--:|\n| pintle | 1040 |\n| etcd 3.7.1 | 1000 |\n"
        }
        "compare --pintle p --etcd e" => {
            "| workload | server | requests/s | p99 us |\n|---|---|--:|--:|\n\
             | put | pintle | 1002003 | 700 |\n| put | etcd 3.4.23 | 90.5 | 15900 |\n\
             | get | pintle | 900 | - |\n| get | etcd 3.4.23 | 1000 | 1000 |\n"
        }
        _ => panic!("unexpected command {arguments}"),
    }
}

/// A page in a directory of its own.
struct Scratch {
    dir: PathBuf,
    /// The name of each command that has run, and the saved page at that time.
    runs: RefCell<Vec<(String, String)>>,
}

impl Scratch {
    fn new(name: &str, page: &str) -> Scratch {
        let dir = std::env::temp_dir().join(format!("bench-{}-{name}", std::process::id()));
        fs::create_dir_all(&dir).expect("the directory can be made");
        fs::write(dir.join("page.md"), page).expect("the page can be written");
        Scratch { dir, runs: RefCell::default() }
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }

    /// Updates the page. The command `failing` fails, and lacks a figure.
    fn update(&self, setup: &str, section: Option<&str>, failing: &str) -> anyhow::Result<()> {
        let sections = section.map(|section| vec![section.to_owned()]);
        let file = self.dir.join("page.md");
        let options = PageOptions { file, pintle: "p".into(), etcd: "e".into(), sections };
        self.runs.take();
        update(&options, setup, &|arguments| {
            let words: Vec<_> = arguments.iter().map(|word| word.to_string_lossy()).collect();
            self.runs.borrow_mut().push((words[0].to_string(), self.read("page.md")));
            let succeeds = words[0] != failing;
            let text = output(&words.join(" "));
            Ok((if succeeds { text.to_owned() } else { text.replace("50.0", "-") }, succeeds))
        })
    }

    fn commands(&self) -> Vec<String> {
        self.runs.borrow().iter().map(|(name, _)| name.clone()).collect()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}

#[test]
fn only_figures_change_and_losses_are_bold() {
    let page = Scratch::new("filled", PAGE);
    page.update("A", None, "").expect("all commands succeed");
    let expected = PAGE
        .replace("nothing yet", "A")
        .replace("| 7 | 7 | 7 | 7 |", "| 50.0 | 200 | **150** | 100 |")
        .replace("| unplugged | | |", "| unplugged | 2 | 1,068 |")
        .replace("| suspended | | |", "| suspended | 1,040 | 1,000 |")
        .replace("| put | | | | |", "| put | 1,002,003 | 90.5 | 0.70 | 15.9 |")
        .replace("| get | | | | |", "| get | **900** | 1,000 | - | 1.00 |");
    assert_eq!(page.read("page.md"), expected);
    assert!(page.runs.borrow()[1].1.contains("**150**"), "the first table was saved at once");
}

#[test]
fn the_bars_of_the_chart_are_in_proportion_to_the_figures() {
    let page = Scratch::new("chart", PAGE);
    page.update("A", None, "").expect("all commands succeed");
    let chart = page.read("page.svg");
    let bars = chart.lines().filter(|line| line.contains("x=\"44\""));
    let widths: Vec<_> = bars.filter_map(|bar| bar.split('"').nth(7)).collect();
    assert_eq!(widths, ["30", "120", "120", "80", "1", "120"]);
    assert!(chart.contains(">0.05 cores<") && chart.contains(">1,068 ms<"), "{chart}");
}

#[test]
fn a_second_run_measures_only_what_has_failed() {
    let page = Scratch::new("failed", PAGE);
    let error = page.update("A", None, "day").expect_err("a command fails").to_string();
    assert!(error.contains("a-day-or-two: `bench day"), "{error}");
    assert_eq!(page.commands(), ["day", "failover", "failover", "compare"]);
    assert_eq!(page.read("page.svg"), "");
    page.update("A", None, "").expect("all commands succeed");
    assert_eq!(page.commands(), ["day"]);
}

#[test]
fn a_page_never_has_figures_of_two_builds() {
    let page = Scratch::new("builds", PAGE);
    page.update("A", None, "").expect("all commands succeed");
    page.update("A", Some("load"), "").expect("the command succeeds");
    assert_eq!(page.commands(), ["compare"]);
    assert!(page.read("page.md").contains("| unplugged | 2 | 1,068 |"));
    page.update("B", Some("load"), "").expect("the command succeeds");
    let text = page.read("page.md");
    assert!(text.contains("| unplugged | | |") && text.contains("1,002,003"), "{text}");
}

#[test]
fn mistakes_are_reported_before_anything_is_run_or_changed() {
    for (text, section, message) in [
        (PAGE.to_owned(), Some("rest"), "a-day-or-two, failover, load, not rest"),
        (PAGE.replace("--loss hang", "--loss sleep"), None, "not sleep"),
        (PAGE.replace("| get | | | | |", "| get | |"), None, "a cell for each column"),
        (PAGE.replace("Measured", "Made"), None, "Measured with"),
    ] {
        let page = Scratch::new("mistakes", &text);
        let error = format!("{:#}", page.update("A", section, "").expect_err(message));
        assert!(error.contains(message), "{error}");
        assert_eq!((page.commands().len(), page.read("page.md")), (0, text));
    }
}

#[test]
fn labels_must_select_exactly_one_figure() {
    for (old, new, message) in [
        ("| get |", "| got |", "0 figures of pintle for [\"got\", \"one\", \"requests/s\"]"),
        ("# suspended", "# unplugged", "2 figures of pintle for [\"unplugged\", \"p50 ms\"]"),
        ("unplugged", "dead", "the chart needs a row \"unplugged\""),
    ] {
        let page = Scratch::new("labels", &PAGE.replace(old, new));
        let error = page.update("A", None, "").expect_err(message).to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn the_setup_names_the_build_and_the_file_system() {
    let version = "etcd Version: 3.7.1\nGit SHA: e8745a91\npintle Version: 0.1.0\n";
    let expected = "pintle 0.1.0 (commit `e8745a91`, 36,045,648 bytes)";
    assert_eq!(setup::build(version, 36_045_648).as_deref(), Some(expected));
    assert_eq!(setup::build("etcd Version: 3.7.1\nGit SHA: none\n", 1), None);
    let mounts = "22 1 0:5 / /dev rw - tmpfs none rw\n1 0 8:1 / / rw shared:1 - ext4 /dev/sda1 rw";
    assert_eq!(setup::file_system(mounts, "8:1"), Some("ext4"));
}
