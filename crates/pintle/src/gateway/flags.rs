//! The flags of `gateway start`.

use pintle_cli::{Command, FlagKind, flag};

pub(crate) const COMMAND: Command = Command {
    group: "gateway",
    name: "start",
    short: "Forwards TCP connections to the members",
    flags: &[
        flag(
            "discovery-srv",
            FlagKind::Text,
            "",
            "take the endpoints from the SRV records of this domain",
        ),
        flag(
            "discovery-srv-name",
            FlagKind::Text,
            "",
            "suffix of the SRV service name, for a domain with several clusters",
        ),
        flag(
            "endpoints",
            FlagKind::List,
            "127.0.0.1:2379",
            "client URLs or host:port of members, separated by commas",
        ),
        flag(
            "insecure-discovery",
            FlagKind::Bool,
            "",
            "also use SRV records of endpoints without TLS",
        ),
        flag(
            "listen-addr",
            FlagKind::Text,
            "127.0.0.1:23790",
            "host:port on which clients connect",
        ),
        flag(
            "retry-delay",
            FlagKind::Duration,
            "1m0s",
            "time for which a member is avoided after a failed connection",
        ),
        flag(
            "trusted-ca-file",
            FlagKind::Path,
            "",
            "file with the CAs that may sign the certificates of members from SRV records",
        ),
    ],
};
