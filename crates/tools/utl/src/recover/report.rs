//! The texts of a recovery: the directories, the possible loss, and the next steps.

use std::path::Path;

use pintle_print::finding::{Finding, Findings};
use pintle_print::recovery::{Directory, Recovery, Step};
use pintle_proto::etcdserverpb::AlarmType;
use pintle_restore::quote_for_shell;
use pintle_state::{Member, MemberId};

use super::choice::{DbCondition, Difference, Loss};
use super::replay::Content;
use super::{Plan, Survey, Written};

impl Survey {
    /// Returns the report, with the next steps if a member was written.
    pub(crate) fn report(&self, written: Option<&Written>) -> Recovery {
        let mut findings: Vec<_> = self.sources.iter().flat_map(|it| it.findings.clone()).collect();
        findings.extend(self.contradictions.iter().map(|it| self.describe_contradiction(*it)));
        let mut steps = Vec::new();
        if let Ok(plan) = &self.plan {
            findings.extend([self.describe_choice(plan), self.describe_loss(plan)]);
            if self.candidates[plan.choice.db].db == DbCondition::Unverified {
                findings.push(Finding::info(format!(
                    "the db file of {} has no current and confirmed checksums: only its \
                     structure was verified",
                    self.path(plan.choice.db)
                )));
            }
            findings.extend(inherited(&plan.content));
            if let Some(written) = written {
                findings.extend(written.chown_advice.iter().map(|it| Finding::warning(it, "")));
                findings.push(describe_written(plan, written));
                steps = self.next_steps(plan, written);
            }
        }
        Recovery {
            directories: (0..self.sources.len()).map(|at| self.directory(at)).collect(),
            is_complete: self.is_complete(),
            findings: Findings::new(findings),
            steps,
        }
    }

    fn path(&self, at: usize) -> String {
        self.sources[at].dirs.path.display().to_string()
    }

    fn directory(&self, at: usize) -> Directory {
        let (source, candidate) = (&self.sources[at], &self.candidates[at]);
        let plan = self.plan.as_ref().ok();
        // The chosen log knows best, and also knows members whose own db file is damaged.
        let contents = || plan.map(|plan| &plan.content).into_iter().chain(&source.content);
        let id = candidate.member;
        let name = contents().find_map(|it| Some(it.known_members.get(&id?)?.name.clone()));
        let role = contents().find_map(|content| match content.membership.member(id?) {
            Some(member) => Some(if member.is_learner { "learner" } else { "voter" }),
            None => content.membership.is_removed(id?).then_some("removed"),
        });
        let used = plan.iter().flat_map(|plan| [(plan.choice.db, "db"), (plan.choice.log, "log")]);
        Directory {
            path: self.path(at),
            member_id: id.map(|id| id.to_string()).unwrap_or_default(),
            name: name.unwrap_or_default(),
            role: role.unwrap_or_default(),
            last_term: candidate.last().term,
            last_index: candidate.last().index,
            commit_index: candidate.commit,
            revision: source.content.as_ref().map_or(0, |content| content.revision),
            damage: source.damage.clone(),
            used: used.filter(|(from, _)| *from == at).map(|(_, part)| part).collect(),
        }
    }

    fn describe_contradiction(&self, (one, other, at): (usize, usize, Difference)) -> Finding {
        let both = format!("{} and {}", self.path(one), self.path(other));
        let consequence = "each may have acknowledged writes that the other lacks";
        let text = match at {
            Difference::Entry { index } => {
                format!("{both} have different committed entries at index {index}: {consequence}")
            }
            Difference::Record { revision } => format!(
                "{both} have different keys at revision {revision}: one db file is damaged, or \
                 {consequence}"
            ),
        };
        let remedy =
            "compare them with `pintle dump-logs`, and see docs/operate/another-history.md";
        Finding::warning(text, remedy)
    }

    fn describe_choice(&self, Plan { choice, content, .. }: &Plan) -> Finding {
        let (last, commit) =
            (self.candidates[choice.log].last(), self.candidates[choice.log].commit);
        let mut text = format!("a new cluster gets the data of {}", self.path(choice.db));
        if choice.log != choice.db {
            text += &format!(" and the later log entries of {}", self.path(choice.log));
        }
        text += &format!(", up to entry {} and revision {}", last.index, content.revision);
        if commit < last.index {
            text += &format!(
                ". Entries after {commit} are not known to be committed: they take effect, though \
                 their clients may have got no response"
            );
        }
        Finding::info(text)
    }

    fn describe_loss(&self, Plan { choice, content, loss }: &Plan) -> Finding {
        let writes = format!("acknowledged writes after revision {}", content.revision);
        match loss {
            Loss::None if self.is_complete() => Finding::info(
                "no acknowledged write is lost, if these are the latest files of their members: \
                 each quorum includes one of the intact logs",
            ),
            Loss::None => Finding::warning(
                format!(
                    "the data of {} may be incomplete: see the other warnings",
                    self.path(choice.db)
                ),
                "",
            ),
            Loss::UnseenVoters(ids) => {
                let name = |id: &MemberId| match content.known_members.get(id) {
                    Some(member) if !member.name.is_empty() => member.name.clone(),
                    _ => id.to_string(),
                };
                let mut names: Vec<_> = ids.iter().map(name).collect();
                names.sort();
                let names = names.join(", ");
                let who = if names.is_empty() { "the voters" } else { &names };
                Finding::warning(
                    format!(
                        "{writes} may be lost: no intact log was seen of {who}, who are a quorum"
                    ),
                    "if one of their directories still exists, name it too",
                )
            }
            Loss::NewerLog(at) => {
                let (path, last) = (self.path(*at), self.candidates[*at].last());
                let (index, term) = (last.index, last.term);
                let text =
                    format!("{writes} may be lost: {path} ends at entry {index} of term {term}");
                Finding::warning(text, self.dump_logs(*at))
            }
            Loss::Committed(at) => {
                let (path, commit) = (self.path(*at), self.candidates[*at].commit);
                let text =
                    format!("{writes} are lost: {path} has committed entries up to {commit}");
                Finding::warning(text, self.dump_logs(*at))
            }
        }
    }

    fn dump_logs(&self, at: usize) -> String {
        format!("keep {}: `pintle dump-logs` shows the writes in its log", self.path(at))
    }

    fn next_steps(&self, plan: &Plan, Written { options, .. }: &Written) -> Vec<Step> {
        let path = |path: &Path| quote_for_shell(&path.display().to_string());
        let content = &plan.content;
        let v2 = if content.has_v2_keys { " --enable-v2" } else { "" };
        let urls: Vec<_> = options.peer_urls.iter().map(|url| url.as_str()).collect();
        let (name, join) = (quote_for_shell(&options.name), quote_for_shell(&urls.join(",")));
        let wal_dir = options.wal_dir.as_ref().map(|dir| format!(" --wal-dir {}", path(dir)));
        let (data_dir, wal_dir) = (path(&options.data_dir), wal_dir.unwrap_or_default());
        let (auth, login) = match (content.is_auth_enabled, content.root_has_password) {
            (false, _) => ("", ""),
            (true, true) => (
                " --join-user root --join-password-file FILE",
                " A member whose --join-cert has the role root needs no user.",
            ),
            (true, false) => ("", " Each logs in with its --join-cert, which needs the role root."),
        };
        let is_other = |member: &&Member| {
            member.name != options.name && !member.peer_urls.iter().any(|it| urls.contains(&&**it))
        };
        let joins = content.membership.members().filter(is_other).map(|member| {
            let name = if member.name.is_empty() { "NAME" } else { &member.name };
            let learner = if member.is_learner { " --auto-promote=false" } else { "" };
            let name = quote_for_shell(name);
            format!("pintle --name {name} --data-dir EMPTY_DIR --join {join}{auth}{learner}{v2}")
        });
        let mut joins: Vec<_> = joins.collect();
        joins.sort();
        let step = |text: &str, commands| Step { text: text.to_owned(), commands };
        let mut steps = vec![
            step(
                "Stop all members of the old cluster, and never start them with their old data: \
                 a quorum of them would accept writes again. Move their directories or volumes \
                 to where no supervisor or pod starts them, and keep them.",
                Vec::new(),
            ),
            step(
                &format!(
                    "Start the new member at {}, with its other options as before. If it has a config \
                     file, write these options into that, because flags are ignored then:",
                    urls.join(",")
                ),
                vec![format!("pintle --name {name} --data-dir {data_dir}{wal_dir}{v2}")],
            ),
            step(
                &format!(
                    "Start each other member with an empty directory, and its other options as \
                     before.{login} Add these options, in its config file if it has one:"
                ),
                joins,
            ),
        ];
        if steps.pop_if(|joins| joins.commands.is_empty()).is_none() {
            let text = "Add --join with the URLs of the others to the options of the first member. \
                        Without it, that one forms a second cluster if it loses its data.";
            steps.push(step(text, Vec::new()));
        }
        let claim = "If the members have --backup-url, check the data, and then let the new \
                     cluster own the backup:";
        steps.push(step(claim, vec!["pintle backup claim".to_owned()]));
        steps
    }
}

fn describe_written(plan: &Plan, Written { options, .. }: &Written) -> Finding {
    let (dir, revision) = (options.data_dir.display(), plan.content.revision);
    Finding::info(match options.bump_revision {
        0 => format!("wrote {dir}, with new ids and the revision {revision}"),
        bump => format!(
            "wrote {dir}, with new ids and the revision raised by {bump}: watchers must read their \
             keys again"
        ),
    })
}

/// Returns findings about the state that the new cluster inherits.
fn inherited(content: &Content) -> Vec<Finding> {
    let alarms = content.alarms.iter().map(|alarm| {
        let name = AlarmType::try_from(alarm.alarm).unwrap_or_default().as_str_name();
        let id = MemberId(alarm.member_id);
        let text = format!("the alarm {name} of the former member {id} stays, and blocks writes");
        Finding::warning(text, "remove its cause, then run `pintle alarm disarm`")
    });
    let mut findings: Vec<_> = alarms.collect();
    if content.has_v2_keys {
        let text = "there are keys of the v2 API, which etcd 3.6 and newer do not keep";
        findings.push(Finding::warning(text, "start all members with --enable-v2"));
    }
    if content.has_leases {
        findings.push(Finding::info(
            "leases stay, and their time runs again from the start of the new cluster",
        ));
    }
    findings
}
