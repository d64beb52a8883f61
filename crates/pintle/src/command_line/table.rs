//! The table of all commands, from which the help, the completion and the man page follow.

use pintle_cli::program::{SHELLS, Topic};

use crate::{gateway, grpc_proxy};

/// The code that runs a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    /// The program without a command.
    Member,
    Ctl,
    Utl,
    /// A command of `ctl` that sets a cluster up, and has no flags for reaching one.
    Setup,
    Help,
    Completion,
    ManPage,
    Version,
    /// The command also exists under the name `etcd`, and reads its arguments itself.
    OwnParser,
}

#[derive(Debug)]
pub(super) struct Command {
    pub(super) runner: Runner,
    pub(super) topic: Topic,
}

/// The first names of all commands by task. The overview describes those of the first list, and
/// only names those of the second.
pub(super) const TASKS: [(&str, &[&str], &[&str]); 8] = [
    ("Set up a cluster", &["dev", "init", "cert", "grant"], &[]),
    (
        "Keys",
        &["get", "put", "del", "ls", "watch"],
        &["edit", "lease", "lock", "txn", "elect", "export", "import"],
    ),
    (
        "Look at a cluster",
        &["status", "console", "diagnose"],
        &["du", "top", "endpoint", "alarm", "quota", "takeover"],
    ),
    (
        "Manage a cluster",
        &["member", "user"],
        &["role", "auth", "compaction", "defrag", "move-leader", "downgrade", "restart"],
    ),
    ("Back up and restore", &["snapshot", "backup", "undelete"], &["history"]),
    (
        "Repair stopped members",
        &["check", "recover"],
        &["salvage", "migrate", "hashkv", "dump-db", "dump-logs"],
    ),
    ("Copy and forward", &["make-mirror"], &["gateway", "grpc-proxy", "v2-migration"]),
    (
        "This program",
        &["context"],
        &["help", "options", "completion", "version", "install-links", "man-page", "ctl", "utl"],
    ),
];

const EXAMPLES: [&str; 4] = [
    "pintle dev  # runs a member for trying things",
    "pintle put color blue  # in another terminal",
    "pintle get color",
    "pintle init prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3  # begins a secure cluster",
];

const ABOUT_BACKUPS: &str = "\
Works with continuous backups, from which any moment can be restored. To turn them on, give
each member a directory or a bucket: pintle --backup-url file:///var/backups/etcd";

/// Returns the program itself and all commands, sorted by path. If `ctl` and `utl` both have a
/// path, that of `ctl` is first.
pub(super) fn commands() -> Vec<Command> {
    let (mut of_ctl, of_utl) = (pintle_ctl::topics(), pintle_utl::topics());
    let short = "A replicated key-value store that is compatible with etcd";
    let root = Topic { short, long: short, examples: EXAMPLES.into(), ..of_ctl[0].clone() };
    let mut commands = vec![Command { runner: Runner::Member, topic: root }];
    commands.extend(own_commands());
    commands.extend(services());
    let replaced: Vec<_> = commands.iter().map(|it| it.topic.path.clone()).collect();
    let [own, setup] = pintle_ctl::own_topics();
    of_ctl.retain(|topic| own.iter().all(|own| own.path != topic.path));
    of_ctl.extend(own);
    for (runner, topics) in [(Runner::Ctl, of_ctl), (Runner::Setup, setup), (Runner::Utl, of_utl)] {
        let topics = topics.into_iter().filter(|topic| !replaced.contains(&topic.path));
        commands.extend(topics.map(|topic| Command { runner, topic }));
    }
    for command in commands.iter_mut().filter(|it| it.topic.path == ["backup"]) {
        command.topic.long = ABOUT_BACKUPS;
    }
    commands.sort_by(|one, other| one.topic.path.cmp(&other.topic.path));
    commands
}

/// Returns the commands of each task, in the order of [`TASKS`]. Groups are left out.
pub(super) fn by_task(all: &[Command]) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    TASKS.into_iter().map(move |(task, described, others)| {
        let below = |name| all.iter().filter(move |it| it.topic.path.first() == Some(name));
        let commands = described.iter().chain(others).flat_map(below);
        (task, commands.filter(|command| !command.topic.is_group).collect())
    })
}

fn own(
    runner: Runner,
    usage: &'static str,
    short: &'static str,
    examples: &'static str,
) -> Command {
    let (name, arguments) = usage.split_once(' ').unwrap_or((usage, ""));
    let valid_arguments = match runner {
        Runner::Completion => SHELLS,
        Runner::ManPage => &["pintle", "etcdctl", "etcdutl"],
        _ => &[],
    };
    let (path, examples) = (vec![name], examples.lines().collect());
    let topic = Topic { path, arguments, short, long: short, examples, ..Topic::default() };
    let flags: &[_] = if runner == Runner::Version { &[pintle_ctl::WRITE_OUT] } else { &[] };
    Command { runner, topic: Topic { valid_arguments, flags, ..topic } }
}

fn own_commands() -> [Command; 7] {
    [
        own(
            Runner::Help,
            "help [command | options [word]]",
            "Explains a command, or the options of a member",
            "pintle help member add\npintle help options backup",
        ),
        own(
            Runner::Completion,
            "completion <bash|zsh|fish|powershell>",
            "Prints a script with which a shell completes commands, flags, contexts and keys",
            "source <(pintle completion bash)  # in ~/.bashrc\n\
             source <(pintle completion zsh)  # in ~/.zshrc, after compinit\n\
             pintle completion fish > ~/.config/fish/completions/pintle.fish",
        ),
        own(
            Runner::ManPage,
            "man-page <pintle|etcdctl|etcdutl>",
            "Prints the source of a man page",
            "pintle man-page pintle | man -l -",
        ),
        own(Runner::Version, "version", "Shows the version", "pintle version"),
        own(
            Runner::OwnParser,
            "install-links <dir>",
            "Creates links to this program with the names etcd, etcdctl and etcdutl",
            "pintle install-links /usr/local/bin",
        ),
        own(Runner::OwnParser, "ctl <command>", "Acts as etcd's client", "pintle ctl get color"),
        own(
            Runner::OwnParser,
            "utl <command>",
            "Acts as etcd's tool for files",
            "pintle utl version",
        ),
    ]
}

/// Returns the services with their one command `start`.
fn services() -> impl Iterator<Item = Command> {
    let services = [
        (&gateway::COMMAND, "pintle gateway start --endpoints=10.0.0.1:2379,10.0.0.2:2379"),
        (&grpc_proxy::COMMAND, "pintle grpc-proxy start --endpoints=10.0.0.1:2379,10.0.0.2:2379"),
        (
            &pintle_ctl::V2_MIGRATION,
            "pintle v2-migration start --endpoints=http://old:2379 --dest-endpoints=new:2379",
        ),
    ];
    services.into_iter().flat_map(|(service, example)| {
        let mut group = own(Runner::OwnParser, service.group, service.short, "");
        group.topic.is_group = true;
        let mut start = own(Runner::OwnParser, service.group, service.short, example);
        start.topic.path.push(service.name);
        start.topic.flags = service.flags;
        [group, start]
    })
}

/// Returns the names of a member's flags.
pub(super) fn member_flags() -> Vec<&'static str> {
    let rows = pintle_config::options::help::sections().into_iter().flat_map(|(_, rows)| rows);
    rows.map(|row| row.name).chain(["config-file", "check-config", "version"]).collect()
}
