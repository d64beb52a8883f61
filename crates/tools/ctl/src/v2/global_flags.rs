use pintle_cli::{Flag, FlagKind, flag};

/// A flag that every command has.
pub(super) const HELP: Flag = flag("help", FlagKind::Bool, "", "explain this command").letter('h');

/// The flags before the command, in the order of the help.
pub(super) const GLOBAL_FLAGS: &[Flag] = &[
    flag("debug", FlagKind::Bool, "", "print each request as a curl command"),
    flag(
        "no-sync",
        FlagKind::Bool,
        "",
        "use the endpoints as given, not the client URLs that the members advertise",
    ),
    flag("output", FlagKind::Text, "simple", "print as `simple`, extended or json").letter('o'),
    flag(
        "discovery-srv",
        FlagKind::Text,
        "",
        "take the endpoints from the SRV records of this domain",
    )
    .letter('D'),
    flag("insecure-discovery", FlagKind::Bool, "", "also use SRV records of endpoints without TLS"),
    flag("peers", FlagKind::Text, "", "deprecated name of --endpoints").letter('C'),
    flag("endpoint", FlagKind::Text, "", "deprecated name of --endpoints"),
    flag(
        "endpoints",
        FlagKind::Text,
        "",
        "client URLs of members, separated by commas (default: \
         \"http://127.0.0.1:2379,http://127.0.0.1:4001\")",
    ),
    flag("cert-file", FlagKind::Path, "", "file with the client certificate to show to members"),
    flag("key-file", FlagKind::Path, "", "file with the private key of --cert-file"),
    flag(
        "ca-file",
        FlagKind::Path,
        "",
        "file with the CAs that may sign the members' certificates",
    ),
    flag(
        "username",
        FlagKind::Text,
        "",
        "log in as name or name:password; asks for a missing password",
    )
    .letter('u'),
    flag("timeout", FlagKind::Duration, "2s", "time to wait for each endpoint"),
    flag(
        "total-timeout",
        FlagKind::Duration,
        "5s",
        "time that the whole command may take; watches have no limit",
    ),
    HELP,
    flag("version", FlagKind::Bool, "", "show the compatible version of etcd").letter('v'),
];
