//! The state of a host, which a script prints there for the playbook `deploy`.

use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::files::Files;
use super::shell_word;
use crate::Error;

#[derive(Debug, Default, Clone)]
pub(super) struct Survey {
    pub(super) files: Files,
    /// The main process of the service; 0 if it has none.
    pub(super) process: u32,
    /// Whether a package has replaced the program of that process.
    pub(super) is_replaced: bool,
    pub(super) has_data: bool,
    pub(super) has_package: bool,
    /// Whether the service runs without a config file, and is not just as its package started it.
    pub(super) has_other_store: bool,
}

/// Returns the script. It changes nothing, and its output has the keys of the host.
pub(super) fn script(data_dir: &str) -> String {
    format!(
        r#"set -e
if test -d /etc/etcd; then
    cd /etc/etcd
    find -L . -type f -size -4096k ! -path './.new/*' -exec sh -ec \
        'for file; do text=$(base64 -w0 "$file"); echo "file $text ${{file#./}}"; done' sh {{}} +
fi
process=$(systemctl show pintle --property=MainPID | sed -n s/^MainPID=//p)
echo "process ${{process:?}} $(readlink /proc/$process/exe)"
if test -d {}/member; then echo data; fi
if test -x /usr/bin/pintle -o -x /usr/local/bin/pintle; then echo package; fi
ask() {{ env -i PATH="$PATH" pintle --endpoints=127.0.0.1:2379 "$@" </dev/null; }}
if test "$process" != 0 -a ! -e /etc/etcd/etcd.conf.yml; then
    keys=$(ask get '' --prefix --limit=1 --keys-only) && test -z "$keys" &&
        test "$(ask member list | wc -l)" = 1 || echo store
fi
echo end
"#,
        shell_word(Path::new(data_dir))
    )
}

impl Survey {
    pub(super) fn parse(output: &str) -> Result<Self, Error> {
        let invalid = || Error::invalid_input("the input is not the whole survey of a host");
        let mut survey = Self::default();
        for line in output.lines() {
            match Vec::from_iter(line.splitn(3, ' '))[..] {
                ["file", content, path] => {
                    let content = BASE64_STANDARD.decode(content).map_err(|_| invalid())?;
                    survey.files.insert(path.to_owned(), content);
                }
                ["process", id, program] => {
                    survey.process = id.parse().map_err(|_| invalid())?;
                    survey.is_replaced = program.ends_with(" (deleted)");
                }
                ["data"] => survey.has_data = true,
                ["package"] => survey.has_package = true,
                ["store"] => survey.has_other_store = true,
                ["end"] => return Ok(survey),
                _ => break,
            }
        }
        Err(invalid())
    }
}
