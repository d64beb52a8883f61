//! The lines that a member prints for a person at a terminal, in place of etcd's log.

use std::io::IsTerminal as _;

use pintle_config::MemberConfig;
use pintle_config::options::Settings;
use pintle_server::{Member, version};

/// The options with which a user asks for etcd's log.
const LOG_OPTIONS: [&str; 5] =
    ["logger", "log-level", "log-format", "log-outputs", "enable-log-rotation"];

pub(crate) const READY: &str =
    "Ready for clients. Only warnings follow; Ctrl-C stops the member.\n";

/// Returns whether the member was started as `pintle` on a terminal, without options for the log.
pub(crate) fn is_wanted(settings: &Settings) -> bool {
    pintle_cli::program_name() == "pintle"
        && std::io::stderr().is_terminal()
        && !LOG_OPTIONS.iter().any(|name| settings.is_set(name))
}

/// Describes a member that has begun to start.
pub(crate) fn text(settings: &Settings, member: &Member) -> String {
    let config = MemberConfig::new(settings, None);
    let data_dir = config.map(|it| it.data_dir).unwrap_or_default();
    let http_url = member.client_http_urls().into_iter().chain(member.client_urls()).next();
    let console = match http_url.filter(|_| settings.flag("enable-console")) {
        Some(url) => format!("{url}/console/"),
        None => "run `pintle console`, or add --enable-console".to_owned(),
    };
    let mut notes = String::new();
    if let Some(path) = &settings.path {
        notes += &format!("  config   {} (all flags and variables are ignored)\n", path.display());
    }
    for name in ["force-new-cluster", "unsafe-no-fsync"].iter().filter(|it| settings.flag(it)) {
        notes += &format!("  unsafe   --{name}\n");
    }
    format!(
        "pintle {}, member {}\n  data     {}\n  clients  {}\n  peers    {}\n  console  {console}\n\
         {notes}Starting, and waiting for the cluster...\n",
        version::PINTLE,
        settings.text("name"),
        std::path::absolute(&data_dir).unwrap_or(data_dir).display(),
        member.client_urls().join(", "),
        member.peer_urls().join(", "),
    )
}
