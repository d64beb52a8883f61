//! Versions of pintle and of the etcd release that it is compatible with.

use std::ffi::OsString;

/// The compatible etcd version. Clients and tests parse it.
pub const ETCD: &str = "3.7.1";
/// The version of pintle.
pub const PINTLE: &str = env!("CARGO_PKG_VERSION");
/// The commit of a release build (`build.rs`).
pub const GIT_SHA: &str = match option_env!("PINTLE_GIT_SHA") {
    Some(sha) => sha,
    None => "Not provided",
};
/// The value of "Go Version": programs that read `--version` expect that line.
pub const TOOLCHAIN: &str = "none (pintle is written in Rust)";
/// The operating system's name in Go.
pub const OS: &str = std::env::consts::OS;
/// The processor architecture's name in Go.
pub const ARCH: &str = go_arch(std::env::consts::ARCH);

const fn go_arch(arch: &'static str) -> &'static str {
    match arch.as_bytes() {
        b"x86_64" => "amd64",
        b"aarch64" => "arm64",
        b"powerpc64" => "ppc64le",
        b"x86" => "386",
        _ => arch,
    }
}

/// Returns whether etcd supports this architecture, or the user has allowed it.
pub fn is_supported_arch(arch: &str, variables: &[(OsString, OsString)]) -> bool {
    let unsupported_arch =
        |(name, value): &(OsString, OsString)| name == "ETCD_UNSUPPORTED_ARCH" && value == arch;
    matches!(arch, "amd64" | "arm64" | "ppc64le" | "s390x")
        || variables.iter().any(unsupported_arch)
}

/// Returns the output of `--version`: etcd's four lines and one with pintle's version.
pub fn text() -> String {
    format!(
        "etcd Version: {ETCD}\nGit SHA: {GIT_SHA}\nGo Version: {TOOLCHAIN}\n\
         Go OS/Arch: {OS}/{ARCH}\npintle Version: {PINTLE}\n"
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn other_processors_need_etcd_unsupported_arch() {
        let unsupported_arch = |arch: &str| vec![("ETCD_UNSUPPORTED_ARCH".into(), arch.into())];
        assert!(
            super::is_supported_arch("amd64", &[]) && !super::is_supported_arch("riscv64", &[])
        );
        assert!(super::is_supported_arch("riscv64", &unsupported_arch("riscv64")));
        assert!(!super::is_supported_arch("riscv64", &unsupported_arch("arm")));
    }

    #[test]
    fn version_begins_with_etcds_four_lines() {
        let text = super::text();
        let keys: Vec<_> = text.lines().filter_map(|line| line.split(": ").next()).collect();
        assert_eq!(keys, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch", "pintle Version"]);
        assert!(text.starts_with("etcd Version: 3.7.1\n"));
        let numbers = super::PINTLE.split('.').filter(|part| part.parse::<u64>().is_ok());
        assert_eq!(numbers.count(), 3);
    }
}
