//! Tests that two builds in different places give the same files.

use pintle_testkit::{TempDir, require};

use super::*;
use crate::command::run_command;

/// Creates a crate in place of pintle, whose program would have the time and many paths. The
/// arguments are the workspace and the home of cargo.
const CRATE: &str = r#"
mkdir -p src target/tools home/registry
ln -s "$1/registry/index" "$1/registry/cache" home/registry
ln -s "$0/target/tools/zig" target/tools
echo 'package = { name = "pintle", edition = "2024" }
build-dependencies.cc = "1"
dependencies = { lexopt = "0.3", thiserror = "2" }
profile.release = { lto = "thin", codegen-units = 1, panic = "abort" }
[workspace]' >Cargo.toml
echo 'const char *origin(void) { return __FILE__ __DATE__ __TIME__; }' >origin.c
echo 'fn main() {
    let file = std::path::absolute("origin.c").unwrap();
    cc::Build::new().file(file).flag("-Wno-date-time").compile("origin");
    let out = std::env::var("OUT_DIR").unwrap();
    std::fs::write(out + "/file.rs", "file!()").unwrap();
}' >build.rs
echo 'unsafe extern "C" { safe fn origin() -> *const u8; }
#[derive(Debug, thiserror::Error)]
#[error("{0:?}")]
struct Error(String);
#[inline(never)]
fn function_with_a_name() {
    let error = Error(format!("{:?}", lexopt::Parser::from_env().next()));
    panic!("{error} {:?} {}", origin(), include!(concat!(env!("OUT_DIR"), "/file.rs")))
}
fn main() { function_with_a_name() }' >src/main.rs
cp "$0/Cargo.lock" .
cargo metadata --offline --format-version=1 >/dev/null
git init -q
GIT_COMMITTER_DATE='1700000000 +0000' git -c user.name=test -c user.email=test@localhost \
    commit -q --no-gpg-sign --allow-empty -m commit
"#;

#[test]
#[ignore = "long run: builds 3 programs, after `.ci/install zig` and `rustup target add` for musl"]
fn a_program_is_the_same_in_two_places_and_its_backtrace_has_names() {
    let builds = [("place", "gnu"), ("another-place", "gnu"), ("static", "musl")];
    let builds =
        builds.map(|(name, library)| std::thread::spawn(|| build_and_crash(name, library)));
    let [first, second, _] = builds.map(|build| build.join().unwrap());
    assert!(first == second, "the programs differ");
}

/// Returns the program of a new crate, after checking its backtrace, its paths and its time.
fn build_and_crash(name: &str, c_library: &str) -> Vec<u8> {
    let dir = TempDir::new(name);
    let mut create = Command::new("sh");
    create.args(["-ec", CRATE]).arg(root()).arg(toolchain::cargo_home().unwrap());
    run_command(create.current_dir(dir.path())).unwrap();
    let target = format!("{}-unknown-linux-{c_library}", std::env::consts::ARCH);
    let mut build = toolchain::build_command(dir.path(), &dir.join("home"), &target).unwrap();
    let program = program::program_of(&mut build).unwrap();
    toolchain::strip_debug_information(&program).unwrap();
    let output = Command::new(&program).env("RUST_BACKTRACE", "1").output().unwrap();
    let backtrace = String::from_utf8_lossy(&output.stderr);
    assert!(backtrace.contains("function_with_a_name"), "{backtrace}");
    let bytes = fs::read(program).unwrap();
    let is_position_independent = bytes[16] == 3;
    assert!(is_position_independent || !cfg!(target_arch = "x86_64"));
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains("/pintle/origin.cNov 14 2023") && text.contains("/cargo/registry/"));
    assert!(!text.contains("/ziglang/lib/") && !text.contains(dir.path().to_str().unwrap()));
    bytes
}

#[test]
#[ignore = "needs nfpm"]
fn packages_depend_neither_on_the_place_nor_on_the_times_of_files() {
    require("nfpm", root().join("target/tools/bin/nfpm").exists());
    require("a checkout of git", root().join(".git").exists());
    let [first, second] = ["packages", "other-packages"].map(|name| {
        let dir = TempDir::new(name);
        fs::copy("/bin/true", dir.join("pintle")).unwrap();
        let part = Some("packages".to_owned());
        let output = Some(dir.join("dist"));
        run(&root(), Options { part, programs: vec![dir.join("pintle")], output, targets: vec![] })
            .unwrap();
        fs::read_to_string(dir.join("dist/SHA256SUMS")).unwrap()
    });
    assert!(first.contains(".deb\n"), "{first}");
    assert_eq!(first, second);
}
