//! `--initial-backup`: the backup from whose newest state all initial members form their cluster.
//!
//! The guarantee: members form a cluster only if all of them have found the same point of the
//! target's owner. A target that is empty, unreadable or disputed makes them wait; they never start
//! empty. With further targets in `--backup-url`, they take the one that gets furthest, and wait
//! unless it provably has all that the others have. And they form no cluster in the place of one
//! that had other voters, which may still run.
//!
//! An empty directory in `--backup-url` looks like a volume that is not mounted, so the members
//! wait for it too.

use std::cell::Cell;
use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use pintle_backup::{Catalog, DbFile, Keys, NewestPoint, Plan, Point, Restore, Routes, Store};
use pintle_config::MemberConfig;
use pintle_env::{Clock as _, Disk, RealClock, RealDisk};
use pintle_node::Member;
use pintle_node::rejoin::Policy;
use pintle_peer::{Dialer, cluster_info};
use pintle_restore::{RestoreOptions, restore_with_db, shared_revision};
use pintle_targets::TargetUrl;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::dispatcher;
use tracing::subscriber::{NoSubscriber, with_default};

use super::initial_snapshot::{restore_options, restore_steps};
use crate::bootstrap::{self, ClusterSpec};

/// The time after which the newest point is looked for again. The last member of the former cluster
/// may have uploaded more since.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// The interval in which the progress of a restore is logged.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The time for which a member of the former cluster is asked whether it runs.
const ANSWER_TIME: Duration = Duration::from_secs(3);

pub(super) struct InitialBackup {
    url: TargetUrl,
    cluster: ClusterSpec,
    /// The newest point, or the reason why there is none. That matters only to a member that forms
    /// a cluster.
    found: Result<Found, String>,
    search: Option<oneshot::Receiver<Result<Found, String>>>,
    /// The stores of the last search, whose requests end with the member.
    stores: Vec<Store>,
    next_search: Instant,
}

/// The newest point of the cluster.
#[derive(Clone)]
struct Found {
    /// The target that has it.
    source: Source,
    /// The token of the cluster that is restored from it.
    token: String,
}

/// A target, with a store that repeats failed requests.
#[derive(Clone)]
struct Source {
    url: TargetUrl,
    store: Store,
}

/// Checks the key file, and the options and credentials of the target. Sends no request.
pub(super) fn open_store(config: &MemberConfig, url: &TargetUrl) -> Result<Store, String> {
    let keys = Keys::read(&config.backups.key_file).map_err(|error| error.to_string())?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let report =
        |reason: &str| tracing::warn!(reason, "a request for the initial backup has failed");
    let target = pintle_targets::open_for_reading(url, &disk, report);
    let target = target.map_err(|problem| format!("--initial-backup {problem}"))?;
    Ok(Store::new(target, keys).with_place(url.place()))
}

impl InitialBackup {
    pub(super) fn new(url: &TargetUrl, cluster: ClusterSpec) -> Self {
        Self {
            url: url.clone(),
            cluster,
            found: Err(format!("it is still reading --initial-backup {url}")),
            search: None,
            stores: Vec::new(),
            next_search: Instant::now(),
        }
    }

    /// Returns the token of the new cluster. Until that is known, it is one that no cluster gets.
    pub(super) fn token(&self) -> String {
        match &self.found {
            Ok(found) => found.token.clone(),
            Err(_) => format!("{}-not-restored", self.cluster.token),
        }
    }

    /// Returns the reason why the member cannot form a cluster now.
    pub(super) fn obstacle(&self) -> Option<&str> {
        self.found.as_ref().err().map(String::as_str)
    }

    /// Takes the result of the last search for the newest point, and begins the next one when that
    /// is due. It never waits for the target.
    pub(super) fn refresh(&mut self, config: &MemberConfig) {
        if let Some(found) = self.search.as_mut().and_then(|search| search.try_recv().ok()) {
            let url = &self.url;
            self.found =
                found.map_err(|it| format!("cannot restore --initial-backup {url} ({it})"));
            (self.search, self.next_search) = (None, Instant::now() + SEARCH_INTERVAL);
        }
        if self.search.is_none() && Instant::now() >= self.next_search {
            // The key file may have been corrected.
            let opened = Source::open(config, &self.url)
                .and_then(|initial| Ok((initial, other_targets(config, &self.url)?)));
            self.stores.clear();
            if let Ok((initial, others)) = &opened {
                let sources = others.iter().map(|other| &other.source).chain([initial]);
                self.stores.extend(sources.map(|source| source.store.clone()));
            }
            let given = self.cluster.token.clone();
            let search = move || opened.and_then(|(it, others)| find_newest(&it, &others, &given));
            match spawn(search) {
                Ok(search) => self.search = Some(search),
                Err(error) => self.found = Err(error.to_string()),
            }
        }
    }

    /// Restores the point of [`Self::token`].
    pub(super) async fn restore(
        &self,
        config: &MemberConfig,
        dialer: Dialer,
    ) -> anyhow::Result<()> {
        let found = self.found.clone().map_err(anyhow::Error::msg)?;
        let Source { url, store } = found.source;
        let (given, url) = (self.cluster.token.clone(), url.to_string());
        let options = restore_options(config, &self.cluster, self.token());
        tracing::info!(target = url, "restoring the initial backup");
        let founders = bootstrap::initial_members(config, &self.cluster, &given).await?;
        let founded_id = Policy { initial_members: Some(founders), ..super::identity(config, 0) }
            .initial_cluster_id();
        let former = FormerCluster { founded_id, dialer, runtime: Handle::current() };
        let restored = spawn(move || restore(&store, &given, options, &former))?;
        let restored = restored.await.context("its thread has ended").flatten();
        let Restored { plan, mut warnings, has_v2_keys } =
            restored.with_context(|| format!("cannot restore --initial-backup {url}"))?;
        if has_v2_keys && !config.http.v2 {
            warnings
                .push("there are keys of the v2 API: start all members with --enable-v2".into());
        }
        tracing::info!(
            target = url,
            point = %plan.end,
            run = %plan.last_run(),
            "restored the initial backup"
        );
        for warning in warnings {
            tracing::warn!(warning, "restored the initial backup");
        }
        Ok(())
    }
}

impl Drop for InitialBackup {
    fn drop(&mut self) {
        let of_restore = self.found.iter().map(|found| &found.source.store);
        self.stores.iter().chain(of_restore).for_each(Store::cancel);
    }
}

/// Runs work that blocks on a thread of its own, which a member that stops does not wait for.
fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<oneshot::Receiver<T>> {
    let (sender, result) = oneshot::channel();
    pintle_env::spawn_thread("initial-backup", move || drop(sender.send(work())))?;
    Ok(result)
}

/// Returns the newest point of all targets, if its replay passes through the ends of the others.
/// `given` is the token in the options.
fn find_newest(initial: &Source, others: &[OtherTarget], given: &str) -> Result<Found, String> {
    let first =
        NewestPoint::find(&initial.store).and_then(|it| it.ok_or(pintle_backup::Error::Empty));
    let mut points = vec![(initial, first.map_err(describe)?)];
    for other in others {
        points.extend(other.find_newest()?.map(|point| (&other.source, point)));
    }
    points.sort_by_key(|(_, point)| Reverse(point.plan.end.index));
    let (source, newest) = points.remove(0);
    for (other, point) in points {
        if !newest.passes_through(&point).map_err(describe)? {
            return Err(format!(
                "{} ends with {}, and {} with {}. One of them has a backup of its own, or is \
                 outdated: check that both are mounted. Then name the right one in \
                 --initial-backup, and take the other out of --backup-url",
                source.url, newest.plan.end, other.url, point.plan.end
            ));
        }
    }
    let token = newest.plan.cluster_token(given, shared_revision(newest.highest_revision));
    Ok(Found { source: source.clone(), token })
}

impl Source {
    fn open(config: &MemberConfig, url: &TargetUrl) -> Result<Self, String> {
        Ok(Self { url: url.clone(), store: open_store(config, url)? })
    }
}

/// A target of `--backup-url` that is not the initial backup.
struct OtherTarget {
    source: Source,
    /// A store that fails at once, so that the member can name the target that it waits for.
    store: Store,
    /// Whether the cluster uploads to the initial backup too.
    is_spare: bool,
}

fn other_targets(config: &MemberConfig, initial: &TargetUrl) -> Result<Vec<OtherTarget>, String> {
    let is_initial = |url: &TargetUrl| url.place() == initial.place();
    let is_spare = config.backups.urls.iter().any(is_initial);
    let targets = config.backups.urls.iter().zip(crate::backups::open_stores(config)?);
    let open =
        |(url, store)| Ok(OtherTarget { source: Source::open(config, url)?, store, is_spare });
    targets.filter(|(url, _)| !is_initial(url)).map(open).collect()
}

impl OtherTarget {
    /// Returns `None` for the unused bucket of a cluster that begins as the copy of another one. An
    /// unused directory looks the same as a volume that is not mounted.
    fn find_newest(&self) -> Result<Option<NewestPoint>, String> {
        let url = &self.source.url;
        let may_be_unused = !self.is_spare && !matches!(url, TargetUrl::Directory(_));
        let cause = match NewestPoint::find(&self.store) {
            Ok(None) if !may_be_unused => "it is empty, or is not mounted".to_owned(),
            Ok(point) => return Ok(point),
            Err(error) => error.to_string(),
        };
        Err(format!(
            "{url} may have newer data; if it is new or lost, start once without it in \
             --backup-url: {cause}"
        ))
    }
}

fn describe(error: pintle_backup::Error) -> String {
    match error {
        pintle_backup::Error::Empty => {
            format!("{error}, or form an empty cluster without this option")
        }
        pintle_backup::Error::Disputed(_)
        | pintle_backup::Error::Emptied
        | pintle_backup::Error::NewerData { .. } => {
            format!("`pintle backup restore` has to do it: {error}")
                .replace(":\n ", ":")
                .replace("\n ", ";")
        }
        _ => error.to_string(),
    }
}

struct Restored {
    plan: Plan,
    warnings: Vec<String>,
    has_v2_keys: bool,
}

/// Restores the newest point, which must be the one in the token of the options.
fn restore(
    store: &Store,
    given: &str,
    mut options: RestoreOptions,
    former: &FormerCluster,
) -> anyhow::Result<Restored> {
    let (disk, log) = (Arc::new(RealDisk) as Arc<dyn Disk>, dispatcher::get_default(Clone::clone));
    let (clock, logged_at) = (RealClock::new(), Cell::new(Duration::ZERO));
    let progress = |done: u64, total: u64| {
        if clock.now() >= logged_at.get() + PROGRESS_INTERVAL {
            logged_at.set(clock.now());
            let line =
                || tracing::info!(done, total, "restoring the objects of the initial backup");
            dispatcher::with_default(&log, line);
        }
    };
    let restore =
        Restore { store, catalog: Catalog::read(store)?, point: Point::Newest, run: None };
    let write = |routes: &Routes<'_>, plan: &Plan| {
        let revision = shared_revision(routes.highest_revision(None));
        let is_same_point = plan.cluster_token(given, revision) == options.cluster_token;
        ensure!(is_same_point, "it has changed: stop the members that upload to it");
        options.bump_revision = revision.abs_diff(plan.end.revision);
        let mut has_v2_keys = false;
        let make_db = |path: &Path| -> anyhow::Result<_> {
            let db = DbFile { disk: &disk, path, is_scratch: false };
            let state = routes.restore_member(plan, db, &progress)?;
            former.check(plan.history.cluster_id, &state.views().members.list(), &options)?;
            has_v2_keys = state.views().v2_tree.reader().has_client_nodes();
            Ok((state.views().backend.clone(), Some(state.views().v2_tree.clone())))
        };
        // The log lines of a replay would only confuse.
        with_default(NoSubscriber::new(), || {
            restore_with_db(&disk, &options, restore_steps(), make_db)
        })?;
        Ok((plan.clone(), has_v2_keys, routes.catalog.describe_higher(plan.history, Point::Newest)))
    };
    let ((plan, has_v2_keys, higher), mut warnings) =
        restore.run(anyhow::Error::downcast_ref, write)?;
    let describe = |other| format!("another cluster with a higher revision has the run {other}");
    warnings.extend(higher.iter().map(describe));
    Ok(Restored { plan, warnings, has_v2_keys })
}

/// The means to tell whether the cluster of a backup may still run.
struct FormerCluster {
    /// The id of the cluster that the options form without a backup.
    founded_id: Option<u64>,
    dialer: Dialer,
    runtime: Handle,
}

impl FormerCluster {
    /// Fails if the new cluster takes the place of the former one, but lacks voters of that. Nobody
    /// has asked these whether they are empty. In another place, it fails if one of them answers.
    fn check(&self, id: u64, members: &[Member], options: &RestoreOptions) -> anyhow::Result<()> {
        let urls = options.initial_cluster.members().values().flatten();
        let urls: Vec<_> = urls.map(ToString::to_string).collect();
        let voters = members.iter().filter(|member| !member.is_learner);
        let (kept, missing): (Vec<_>, Vec<_>) =
            voters.partition(|member| pintle_net::have_common_url(&member.peer_urls, &urls));
        let missing: Vec<_> = missing.iter().flat_map(|member| member.peer_urls.clone()).collect();
        for url in &missing {
            let asked = cluster_info::fetch_members_at(&self.dialer, url, ANSWER_TIME);
            if self.runtime.block_on(asked).is_ok_and(|(cluster_id, _)| cluster_id == id) {
                bail!(
                    "its cluster still runs at {url}: to join that, start this member with \
                     --join. To make a copy, use `pintle backup restore`"
                );
            }
        }
        let is_same_place = !kept.is_empty() || Some(id) == self.founded_id;
        ensure!(
            missing.is_empty() || !is_same_place,
            "its cluster also had voters at {}, which may still run. Add them to \
             --initial-cluster, or if they are gone for good, use `pintle backup restore`",
            missing.join(" and ")
        );
        Ok(())
    }
}
