//! `takeover plan`: the steps that are left on this host, for the playbooks `try` and `return`.
//!
//! The steps follow from the files, the process and the cluster, and never from an earlier run. So
//! a playbook that was interrupted goes on where it was. The command changes nothing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pintle_cli::{FlagKind, flag};
use pintle_diagnose::{Checks, Cluster, takeover};
use pintle_goformat::human_bytes;
use pintle_print::Printable;
use pintle_print::finding::{Finding, Findings};
use pintle_proto::etcdserverpb::Member;
use serde::Serialize;
use tokio::time::Instant;

use super::options;
use super::record::Record;
use super::server_report::ServerReport;
use super::service::{Process, Program, is_this_program, main_process};
use crate::commands::Command;
use crate::commands::diagnose::examine;
use crate::commands::restart::{ACCEPT_DOWNTIME, ACCEPT_REMEDY, Patience, WAIT};
use crate::commands::words::exactly;
use crate::setup::at;
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "plan <try, raise or return>",
    short: "Shows the steps of a trial that are left on this host, for the playbooks",
    flags: &[
        ACCEPT_DOWNTIME,
        flag(
            "directory",
            FlagKind::Path,
            "/var/lib/pintle-trial",
            "directory in which the playbooks keep their files",
        ),
        flag("if-stopped", FlagKind::Bool, "", "show only the steps for a member that is stopped"),
        flag("service", FlagKind::Text, "etcd", "service of systemd that runs the member"),
        WAIT,
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

const HOLD_VARIABLE: &str = "ETCD_MAX_CLUSTER_VERSION";
/// The time in which systemd starts a process again, with the usual `RestartSec`.
const START_TIME: Duration = Duration::from_secs(30);
/// The space that the member needs for its log, beside a snapshot on the same disk.
const SPARE_BYTES: u64 = 256 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Goal {
    /// The member runs this program, and holds the cluster's version.
    Try,
    /// The member lets the version rise.
    Raise,
    /// The member runs its old etcd.
    Return,
}

/// The changes to a host, in their order.
#[derive(Debug, Default, Serialize)]
struct Steps {
    /// The path to which the program is copied.
    keep: Option<PathBuf>,
    /// The version that the service is to hold.
    hold: Option<String>,
    /// The file that replaces the program.
    install: Option<PathBuf>,
    /// Whether the service is to hold no version.
    release: bool,
    /// Whether the member is to restart, or to start if it is stopped.
    restart: bool,
}

/// The order in which hosts take their steps.
#[derive(Debug, Clone, Copy)]
enum Rank {
    NotServing,
    /// Its swap has begun, or is done.
    Swapped,
    Follower,
    Learner,
    Leader,
}

#[derive(Debug, Default, Serialize)]
struct Plan {
    member: Option<Record>,
    process: Option<u32>,
    /// The version that the process holds; empty if there is none.
    holds: String,
    rank: u8,
    /// Whether no member runs pintle yet, so that a snapshot and a replay check come first.
    is_first_swap: bool,
    steps: Steps,
    #[serde(skip)]
    findings: Vec<Finding>,
}

/// A running member, and all that is known about it.
struct Host {
    process: Process,
    options: ServerReport,
    record: Record,
    installed: Option<Program>,
    cluster: Cluster,
}

async fn run(context: &mut Context) -> Result<(), Error> {
    let usage = "write takeover plan try, takeover plan raise or takeover plan return";
    let [goal] = exactly(context.arguments(), usage)?;
    let goal = match goal.as_str() {
        "try" => Goal::Try,
        "raise" => Goal::Raise,
        "return" => Goal::Return,
        _ => return Err(Error::bad_arguments(usage)),
    };
    if !rustix::process::geteuid().is_root() {
        return Err(Error::failed("only root can examine the process of a member"));
    }
    let service = context.flags().text("service").to_owned();
    let directory = PathBuf::from(context.flags().path("directory"));
    let stored = Record::read(&directory.join(format!("{service}.json")))?;
    let plan = if !context.flags().bool("if-stopped") {
        let host = wait_for_member(context, &service, goal, stored.as_ref()).await?;
        host.plan(context, goal, &service, &directory)?
    } else if main_process(&service)?.is_none() {
        plan_start(goal, stored)?
    } else {
        Plan::default()
    };
    context.print(&plan).await?;
    if Findings::new(plan.findings).has_errors() { Err(Error::reported()) } else { Ok(()) }
}

/// Plans the start of a stopped member, with another program if it needs one.
fn plan_start(goal: Goal, stored: Option<Record>) -> Result<Plan, Error> {
    let mut plan = Plan { steps: Steps { restart: true, ..Steps::default() }, ..Plan::default() };
    let Some(record) = stored else { return Ok(plan) };
    let version = pintle_utl::cluster_version(&record.data_dir);
    let is_too_old = |etcd: &str| version.as_ref().is_some_and(|it| takeover::is_newer(it, etcd));
    match (goal, Program::at(&record.program)?, Program::at(&record.kept_program())?) {
        // An installer has put its etcd back after the version has risen.
        (Goal::Try, Some(Program::Etcd(etcd)), _) if is_too_old(&etcd) => {
            plan.steps.install = Some(std::env::current_exe()?);
        }
        (Goal::Return, Some(Program::Pintle), Some(Program::Etcd(etcd))) if !is_too_old(&etcd) => {
            // etcd might serve data that pintle refuses as damaged.
            plan.findings = pintle_utl::check(&record.data_dir, Some(&record.wal_dir));
            plan.steps.install = Some(record.kept_program());
        }
        _ => {}
    }
    Ok(Plan { member: Some(record), ..plan })
}

/// Waits until the member runs. Unless it is to return, it must also serve.
async fn wait_for_member(
    context: &mut Context,
    service: &str,
    goal: Goal,
    stored: Option<&Record>,
) -> Result<Host, Error> {
    let (patience, mut last_seen) = (Patience::new(context), Instant::now());
    loop {
        let Some(process) = Process::of_service(service)? else {
            let reason = format!(
                "the service {service} has no process of etcd or pintle outside of a container: \
                 see `journalctl -u {service}`"
            );
            if last_seen.elapsed() > START_TIME {
                return Err(Error::failed(reason));
            }
            patience.pause(&reason).await?;
            continue;
        };
        last_seen = Instant::now();
        let host = Host::examine(context, process, stored).await?;
        match host.reason_to_wait(goal) {
            Some(reason) => patience.pause(&reason).await?,
            None => return Ok(host),
        }
    }
}

impl Host {
    async fn examine(
        context: &mut Context,
        process: Process,
        stored: Option<&Record>,
    ) -> Result<Self, Error> {
        let options = options::of_process(&process.dir()).map_err(at(&process.dir()))?;
        let mut record = Record::of(&process, &options)?;
        context.set_endpoints(&record.endpoints).await?;
        let mut cluster = examine(context, Checks::default()).await?;
        if let Some(stored) = stored.filter(|_| cluster.members().is_empty()) {
            context.set_endpoints(&stored.endpoints).await?;
            cluster = examine(context, Checks::default()).await?;
            record.endpoints.clone_from(&stored.endpoints);
        }
        if let Ok(own) = cluster.find_member(&record.name) {
            record.endpoints = cluster.endpoints_beginning_with(own);
        }
        Ok(Self { installed: Program::at(&record.program)?, process, options, record, cluster })
    }

    fn member(&self) -> Option<&Member> {
        self.cluster.find_member(&self.record.name).ok()
    }

    fn outage(&self) -> Option<String> {
        self.cluster.outage_of_named(&self.record.name)
    }

    fn reason_to_wait(&self, goal: Goal) -> Option<String> {
        match goal {
            // Neither refused options nor a refused login get better by waiting.
            _ if self.options.has_problems() || self.cluster.refuses_login() => None,
            Goal::Return => None,
            Goal::Raise if takeover::is_about_to_rise(&self.cluster) => {
                Some("the cluster's version has not risen".to_owned())
            }
            Goal::Try | Goal::Raise => self.outage(),
        }
    }

    fn plan(
        self,
        context: &Context,
        goal: Goal,
        service: &str,
        directory: &Path,
    ) -> Result<Plan, Error> {
        let mut findings = Vec::new();
        let steps = match (goal, self.outage()) {
            (Goal::Return, _) => self.steps_to_return(&mut findings)?,
            (_, Some(outage)) => {
                findings.extend(self.options.findings());
                let remedy = "check the login. A learner of etcd takes no password, so leave its \
                              host out with --limit";
                let is_refused = self.cluster.refuses_login();
                findings.push(Finding::error(outage, if is_refused { remedy } else { "" }));
                Steps::default()
            }
            (Goal::Try, None) => self.steps_to_try(&mut findings)?,
            (Goal::Raise, None) => self.steps_to_raise(&mut findings),
        };
        if steps.install.is_some() {
            findings.extend(self.find_other_users(service)?);
        }
        let member = self.member().filter(|_| self.outage().is_none());
        let downtime = member.and_then(|member| self.cluster.downtime_without(member));
        if steps.restart && !context.flags().bool(ACCEPT_DOWNTIME.name) {
            findings.extend(downtime.map(|text| Finding::error(text, ACCEPT_REMEDY)));
        }
        let mut states = self.cluster.answering().map(|(state, _)| state);
        let has_pintle = self.runs_pintle() || states.any(|state| state.metrics.is_pintle());
        let is_first_swap = goal == Goal::Try && steps.restart && !has_pintle;
        if is_first_swap {
            findings.extend(self.find_lack_of_space(directory)?);
        }
        let is_swapped = self.runs_pintle() || self.installed == Some(Program::Pintle);
        let rank = match member {
            None => Rank::NotServing,
            Some(_) if goal == Goal::Try && is_swapped => Rank::Swapped,
            Some(it) if self.cluster.leader() == Some(it.id) => Rank::Leader,
            Some(it) if it.is_learner => Rank::Learner,
            Some(_) => Rank::Follower,
        } as u8;
        let (member, process) = (Some(self.record), Some(self.process.id));
        let holds = self.options.setting("max-cluster-version").to_owned();
        Ok(Plan { member, process, holds, rank, is_first_swap, steps, findings })
    }

    /// The file tells which program runs, unless it was replaced since the start.
    fn runs_pintle(&self) -> bool {
        match self.process.is_replaced {
            false => self.installed == Some(Program::Pintle),
            true => self.cluster.answering().any(|(state, _)| {
                state.metrics.is_pintle() && state.member_id == self.member().map(|it| it.id)
            }),
        }
    }

    fn steps_to_try(&self, findings: &mut Vec<Finding>) -> Result<Steps, Error> {
        let (program, kept) = (&self.record.program, self.record.kept_program());
        let runs_pintle = self.runs_pintle();
        let version = takeover::version_to_hold(&self.cluster);
        let mut steps = Steps::default();
        let needs_program = match &self.installed {
            // Without a kept etcd, something else has installed pintle, and owns it.
            Some(Program::Pintle) => kept.exists() && !is_this_program(program)?,
            Some(Program::Etcd(etcd)) => {
                let fits = version.as_ref().is_some_and(|it| etcd.starts_with(&format!("{it}.")));
                steps.keep = fits.then_some(kept);
                let text = format!("{} is etcd {etcd}, unlike its cluster", program.display());
                let remedy = "finish the upgrade of etcd first";
                let is_wrong = !fits && !runs_pintle && version.is_some();
                findings.extend(is_wrong.then(|| Finding::error(text, remedy)));
                true
            }
            None => return Err(Error::failed(format!("{} is gone", program.display()))),
        };
        steps.install = needs_program.then(std::env::current_exe).transpose()?;
        steps.restart = needs_program || self.process.is_replaced;
        if steps.restart && !runs_pintle {
            findings.extend(takeover::obstacles_to_swap(&self.cluster));
            findings.extend(version.as_deref().and_then(|it| self.find_obstacle_to_hold(it)));
            steps.hold = version;
        } else if steps.restart {
            // An unfinished return may have taken the variable from the service.
            steps.hold = self.process.variable(HOLD_VARIABLE);
        }
        Ok(steps)
    }

    /// Finds a reason why a variable of the service would not hold the version.
    fn find_obstacle_to_hold(&self, version: &str) -> Option<Finding> {
        // systemd gives this variable to each service.
        if self.process.variable("INVOCATION_ID").is_none() {
            let text = "the member does not get the variables of its service";
            return Some(Finding::error(text, format!("let {HOLD_VARIABLE} pass to it")));
        }
        let other = self.options.setting("max-cluster-version");
        let text = format!("the member's settings let the cluster's version rise to {other}");
        let remedy = format!("remove {HOLD_VARIABLE} from them, and restart the member");
        takeover::is_newer(other, version).then(|| Finding::error(text, remedy))
    }

    fn steps_to_raise(&self, findings: &mut Vec<Finding>) -> Steps {
        let members = self.cluster.members().iter();
        for member in members.filter(|it| !self.cluster.may_run_pintle(it)) {
            let text = format!("{} runs etcd or does not answer", self.cluster.name(member.id));
            findings.push(Finding::error(text, "swap all members before you raise the version"));
        }
        let restart = !self.options.setting("max-cluster-version").is_empty();
        Steps { release: true, restart, ..Steps::default() }
    }

    fn steps_to_return(&self, findings: &mut Vec<Finding>) -> Result<Steps, Error> {
        let kept = self.record.kept_program();
        let (path, program, install) = match self.installed {
            Some(Program::Etcd(_)) => (&self.record.program, self.installed.clone(), None),
            _ => (&kept, Program::at(&kept)?, Some(kept.clone())),
        };
        let Some(Program::Etcd(etcd)) = program else {
            let text = format!("{} does not have the old etcd", kept.display());
            findings.push(Finding::error(text, "copy the program of your etcd there"));
            return Ok(Steps::default());
        };
        let restart = install.is_some() || (self.process.is_replaced && kept.exists());
        if restart {
            let serves = self.outage().is_none();
            findings.extend(takeover::obstacles_to_return(&self.cluster, &etcd, serves));
            let is_auto = self.options.setting("initial-cluster-state") == "auto";
            let refusal = self.process.refusal_of_flags(path)?;
            let refusal = refusal.or(is_auto.then(|| "the initial cluster state is auto".into()));
            findings.extend(refusal.map(|reason| {
                let text = format!("etcd {etcd} would not start with these options: {reason}");
                Finding::error(text, "remove the options that only pintle has, and restart it")
            }));
        }
        Ok(Steps { install, release: true, restart, ..Steps::default() })
    }

    fn find_other_users(&self, service: &str) -> Result<Option<Finding>, Error> {
        let users = self.process.other_users(service)?.join(", ");
        let text = format!("{} is also the program of {users}", self.record.program.display());
        let remedy = "give that a copy of the program, so that it is not swapped unchecked";
        Ok((!users.is_empty()).then(|| Finding::error(text, remedy)))
    }

    /// The snapshot may share its disk with the member.
    fn find_lack_of_space(&self, directory: &Path) -> Result<Option<Finding>, Error> {
        let existing = directory.ancestors().find(|it| it.exists()).unwrap_or(Path::new("."));
        let disk = rustix::fs::statvfs(existing).map_err(|error| at(existing)(error.into()))?;
        let sizes = self.cluster.answering().map(|(_, status)| status.db_size.unsigned_abs());
        let (free, needed) = (disk.f_bavail * disk.f_frsize, 2 * sizes.max().unwrap_or(0));
        let text = format!("{} has only {} for a snapshot", directory.display(), human_bytes(free));
        let remedy = format!(
            "free {}, or choose another disk with pintle_directory",
            human_bytes(needed + SPARE_BYTES)
        );
        Ok((free < needed + SPARE_BYTES).then(|| Finding::error(text, remedy)))
    }
}

impl Printable for Plan {
    fn simple(&self, hex: bool) -> String {
        let Steps { keep, hold, install, release, restart } = &self.steps;
        let lines = [
            keep.as_ref().map(|path| format!("keep the program as {}", path.display())),
            hold.as_ref().map(|version| format!("give the service {HOLD_VARIABLE}={version}")),
            install.as_ref().map(|path| format!("replace the program with {}", path.display())),
            release.then(|| format!("remove {HOLD_VARIABLE}, if the service has it")),
            restart.then(|| "restart the service".to_owned()),
        ];
        let steps =
            String::from_iter(lines.into_iter().flatten().map(|it| format!("step: {it}\n")));
        steps + &Findings::new(self.findings.clone()).simple(hex)
    }

    fn json(&self, _hex: bool) -> String {
        let findings = Findings::new(self.findings.clone()).json_array();
        let mut plan = serde_json::to_value(self).expect("its paths come from texts");
        plan["findings"] = serde_json::from_str(&findings).expect("the findings are JSON");
        format!("{plan}\n")
    }
}
