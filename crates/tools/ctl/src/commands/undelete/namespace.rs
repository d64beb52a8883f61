//! `undelete --kubernetes-namespace`: brings back a deleted namespace with its objects.
//!
//! The guarantee: it writes only missing keys of that namespace, each with the bytes that it had
//! before the deletion began. It succeeds only if they are still there some seconds later.
//!
//! Files in reading order: `moment`, `object`, `present`, `plan`.

mod moment;
mod object;
mod plan;
mod present;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pintle_client::ClusterClient;
use pintle_env::{Clock as _, RealClock};
use pintle_print::key_history::Undeleted;
use pintle_print::kubernetes::is_marked_for_deletion;
use pintle_print::undeleted_namespace::UndeletedNamespace;
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::key_range;
use pintle_proto::mvccpb::KeyValue;
use pintle_utl::OldState;

use super::{explain_compaction, read_keys, restore_all};
use crate::commands::history::{read_history, with_backup};
use crate::{Context, Error};
use object::{Layout, Object};
use plan::Plan;
use present::Present;

/// The time that the garbage collector gets to see owners before their dependents. It has a
/// separate watch for each resource, and may still remember the owners as deleted.
const STAGE_PAUSE: Duration = Duration::from_secs(1);
/// The time after which the restored objects are looked for again.
const CHECK_DELAY: Duration = Duration::from_secs(3);
/// The further wait for an encrypted namespace, whose `deletionTimestamp` cannot be seen. Its
/// controller begins a deletion after five seconds.
const ENCRYPTED_DELAY: Duration = Duration::from_secs(15);

/// The keys at one moment.
enum Source<'a> {
    /// The cluster at a revision; 0 is the current one.
    Cluster(&'a ClusterClient, i64),
    Backup(Box<OldState>),
}

pub(super) async fn run(context: &mut Context) -> Result<(), Error> {
    let layout = layout(context)?;
    let mut report = UndeletedNamespace {
        namespace: layout.namespace.clone(),
        is_dry_run: context.flags().bool("dry-run"),
        ..UndeletedNamespace::default()
    };
    // A format without this output must fail before anything is written.
    context.style().await?.print(&report)?;
    let client = context.client_with_call_timeout().await?;
    let current = Source::Cluster(&client, 0).get(layout.namespace_key()).await?;
    if current.as_ref().is_some_and(|kv| is_marked_for_deletion(&kv.value)) {
        return Err(Error::failed(
            "Kubernetes is still deleting this namespace, and would delete its objects again: wait \
             until it is gone. `kubectl describe namespace` shows what it waits for",
        ));
    }
    let past = open_past(context, &client, &layout, current.is_some()).await?;
    report.revision = past.revision();
    let namespace = past.get(layout.namespace_key()).await?;
    let namespace = moment::check(namespace, current.as_ref(), report.revision)?;
    let objects = past.objects(&layout).await?;
    let present = read_present(&client, &layout).await?;
    let namespace = layout.namespace_object(namespace);
    if let Some(time) = namespace.content["metadata"]["creationTimestamp"].as_str() {
        context.write_error_line(format_args!(
            "This is the namespace that was created at {time:?}."
        ))?;
    }
    let plan = Plan::new(namespace, objects, &present);
    carry_out(&client, &layout, plan, &mut report).await?;
    context.print(&report).await?;
    match report.failed.len() {
        0 => Ok(()),
        count => Err(Error::failed(format!("{count} objects could not be restored"))),
    }
}

fn layout(context: &Context) -> Result<Layout, Error> {
    let (arguments, flags) = (context.arguments(), context.flags());
    let namespace = flags.text("kubernetes-namespace");
    let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    if namespace.is_empty() || namespace.starts_with('-') || !namespace.bytes().all(is_allowed) {
        return Err(Error::bad_arguments(format!("{namespace:?} is not a valid namespace name")));
    }
    if arguments.words.len() > 1 || flags.bool("all") || flags.bool("prefix") {
        return Err(Error::bad_arguments(
            "--kubernetes-namespace excludes --all and --prefix. Its only argument is the \
             --etcd-prefix of the API server, if that is not /registry",
        ));
    }
    let prefix = arguments.bytes(0).unwrap_or_else(|| b"/registry".to_vec());
    Ok(Layout::new(&String::from_utf8_lossy(&prefix), namespace))
}

/// Returns the keys at the moment that the user has given, or else just before the deletion.
async fn open_past<'a>(
    context: &mut Context,
    client: &'a ClusterClient,
    layout: &Layout,
    exists: bool,
) -> Result<Source<'a>, Error> {
    let time = context.flags().text("to-time").to_owned();
    let mut revision = context.flags().uint("rev") as i64;
    if revision == 0 && time.is_empty() {
        let key = layout.namespace_key();
        let is_enough = move |versions: &[_]| moment::is_enough(versions, exists);
        let (history, unread_bases) = read_history(context, key.clone().into(), is_enough).await?;
        revision = moment::find(&history.versions, exists).map_err(
            |moment::Unknown { reason, .. }| {
                Error::failed(format!(
                    "cannot find the moment before the deletion of {key}: {reason}. Name that \
                 moment with --rev, or with --from-backup URL --to-time TIME"
                ))
            },
        )?;
        if unread_bases > 0 {
            context.write_error_line(format_args!(
                "The newest deletion of {key} began after revision {revision}. {unread_bases} \
                 older bases were not read: for an earlier namespace of this name, add --to-time."
            ))?;
        }
    }
    if context.flags().text("from-backup").is_empty() {
        return Ok(Source::Cluster(client, revision));
    }
    let state = with_backup(context, move |it, run| it.read_state(revision, &time, run)).await?;
    state.meaning.iter().try_for_each(|meaning| context.write_error_line(meaning))?;
    Ok(Source::Backup(Box::new(state)))
}

/// Writes the stages of a plan, and adds the results to the report.
async fn carry_out(
    client: &ClusterClient,
    layout: &Layout,
    Plan { stages, existing, left_out, failed, warnings }: Plan,
    report: &mut UndeletedNamespace,
) -> Result<(), Error> {
    (report.existing, report.left_out) = (existing, left_out);
    (report.failed, report.warnings) = (failed, warnings);
    let mut written = Undeleted { is_dry_run: report.is_dry_run, ..Undeleted::default() };
    for (at, stage) in stages.iter().enumerate() {
        if at > 0 && !report.is_dry_run {
            tokio::time::sleep(STAGE_PAUSE).await;
        }
        let pairs: Vec<_> = stage.iter().map(|object| object.kv.clone()).collect();
        restore_all(client, &pairs, &mut written).await?;
    }
    let mut failures = BTreeMap::from_iter(written.failed);
    let restored = BTreeSet::from_iter(written.restored);
    let objects = stages.iter().flatten();
    if !report.is_dry_run {
        let own = objects.clone().filter(|object| restored.contains(&object.kv.key[..]));
        for object in find_deleted_again(client, layout, own.collect()).await? {
            let reason = match object.is_encrypted_namespace() {
                true => "Kubernetes has changed it. If it is being deleted, name an earlier moment",
                false => {
                    "Kubernetes has deleted it again. If its owner exists, repeat this command"
                }
            };
            failures.insert(object.kv.key.to_vec(), reason.to_owned());
        }
    }
    for Object { kv, id, .. } in objects {
        match failures.remove(&kv.key[..]) {
            Some(reason) => report.failed.push((id.clone(), reason)),
            None if restored.contains(&kv.key[..]) => report.restored.push(id.clone()),
            None => report.existing.push(id.clone()),
        }
    }
    Ok(())
}

/// Returns those objects that Kubernetes deletes, once it has not deleted any for a while.
async fn find_deleted_again<'a>(
    client: &ClusterClient,
    layout: &Layout,
    mut objects: Vec<&'a Object>,
) -> Result<Vec<&'a Object>, Error> {
    let mut deleted = Vec::new();
    if objects.iter().any(|object| object.is_encrypted_namespace()) {
        tokio::time::sleep(ENCRYPTED_DELAY).await;
    }
    while !objects.is_empty() {
        tokio::time::sleep(CHECK_DELAY).await;
        let (present, count) = (read_present(client, layout).await?, deleted.len());
        deleted.extend(objects.extract_if(.., |object| {
            let Some(current) = present.objects.get(&object.kv.key) else { return true };
            let may_be_going = object.is_encrypted_namespace() && !current.is_same(object);
            may_be_going || current.is_being_deleted() || current.uid() != object.uid()
        }));
        if deleted.len() == count {
            break;
        }
    }
    Ok(deleted)
}

async fn read_present(client: &ClusterClient, layout: &Layout) -> Result<Present, Error> {
    let source = Source::Cluster(client, 0);
    let mut objects = source.objects(layout).await?;
    objects.extend(source.get(layout.namespace_key()).await?.map(|kv| layout.namespace_object(kv)));
    let range = |directory| with_prefix(layout.key(directory));
    let definitions = range("apiextensions.k8s.io/customresourcedefinitions/");
    Ok(Present::new(
        RealClock::new().unix(),
        objects,
        &source.read(range("services/specs/")).await?,
        &source.read(range("persistentvolumes/")).await?,
        &source.read(RangeRequest { keys_only: true, ..definitions }).await?,
    ))
}

fn with_prefix(prefix: String) -> RangeRequest {
    let (key, range_end) = key_range::with_prefix(prefix.into());
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

impl Source<'_> {
    fn revision(&self) -> i64 {
        match self {
            Self::Cluster(_, revision) => *revision,
            Self::Backup(state) => state.revision(),
        }
    }

    async fn read(&self, range: RangeRequest) -> Result<Vec<KeyValue>, Error> {
        match self {
            Self::Cluster(client, revision) => {
                let range = RangeRequest { revision: *revision, ..range };
                read_keys(client, range).await.map_err(explain_compaction)
            }
            Self::Backup(state) => {
                Ok(state.range(&range).map_err(|error| Error::failed(error.to_string()))?.kvs)
            }
        }
    }

    async fn get(&self, key: String) -> Result<Option<KeyValue>, Error> {
        Ok(self.read(RangeRequest { key: key.into(), ..RangeRequest::default() }).await?.pop())
    }

    /// Returns the objects in the namespace. It reads only one key of each other resource.
    async fn objects(&self, layout: &Layout) -> Result<Vec<Object>, Error> {
        let mut next = RangeRequest { limit: 1, keys_only: true, ..with_prefix(layout.key("")) };
        let mut objects = Vec::new();
        while let Some(KeyValue { key, .. }) = self.read(next.clone()).await?.pop() {
            let Some(directory) = layout.directory_of(&key) else {
                next.key = key_range::key_after(&key);
                continue;
            };
            let own = with_prefix(format!("{directory}{}/", layout.namespace));
            objects.extend(self.read(own).await?.into_iter().filter_map(|kv| layout.object(kv)));
            next.key = with_prefix(directory).range_end;
        }
        Ok(objects)
    }
}
