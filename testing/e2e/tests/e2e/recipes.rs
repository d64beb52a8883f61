//! Runs the commands and programs of `docs/concepts/` and `docs/develop/recipes/`.

mod failures;
mod page;
mod testing_page;
mod tls;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use pintle_e2e::{TempDir, in_path};

use crate::clients::find_client;
use crate::takeover::documented_commands::code_blocks;
use page::{pages_in, run_pages};

const DNS: &str = "develop/recipes/dns.md";
const TEMPLATES: &str = "develop/recipes/templates.md";

#[test]
fn the_quick_start_prints_what_its_page_shows() {
    run_pages(&["start/quickstart.md".to_owned()], &[]);
}

#[test]
fn the_concepts_print_what_their_pages_show() {
    run_pages(&pages_in("concepts"), &[]);
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_recipes_print_what_their_pages_show() {
    let examples = find_client("go-recipes").join("go-recipes");
    // This script turns `go run . ARGUMENTS` into a call of the installed build.
    let temp_dir = TempDir::new("recipes");
    let go = temp_dir.path().join("go");
    fs::write(&go, format!("#!/bin/sh\nshift 2\nexec '{}' \"$@\"\n", examples.display())).unwrap();
    fs::set_permissions(&go, fs::Permissions::from_mode(0o755)).unwrap();
    let mut pages = pages_in("develop/recipes");
    pages.retain(|page| page != DNS && page != TEMPLATES);
    run_pages(&pages, &[&go, &in_path("flock")]);
}

#[test]
#[ignore = "needs the programs of the guide"]
fn coredns_answers_from_keys() {
    run_pages(&[DNS.to_owned()], &[&find_client("coredns").join("coredns"), &in_path("dig")]);
}

#[test]
#[ignore = "needs the programs of the guide"]
fn confd_rewrites_its_file() {
    run_pages(&[TEMPLATES.to_owned()], &[&find_client("confd").join("confd")]);
}

#[test]
#[ignore = "needs the programs of the guide"]
fn the_gateway_and_scripts_print_what_their_pages_show() {
    let pages = ["develop/gateway.md", "develop/scripting.md"].map(str::to_owned);
    run_pages(&pages, &[&in_path("curl"), &in_path("jq")]);
}

#[test]
fn the_recipes_quote_their_go_files_exactly() {
    let files = fs::read_dir(pintle_e2e::workspace_root().join("docs/develop/recipes/go")).unwrap();
    let sources: String =
        files.filter_map(|file| fs::read_to_string(file.unwrap().path()).ok()).collect();
    for page in pages_in("develop/recipes") {
        for (_, code) in code_blocks(&page).iter().filter(|(info, _)| info == "go") {
            assert!(sources.contains(code), "no Go file has this block of {page}:\n{code}");
        }
    }
}
