//! The log line `starting an etcd server` with all settings, and that of the memory budget.

use pintle_config::{MemberConfig, MemoryBudget};
use pintle_goformat::{GoDuration, json_list};
use pintle_node::AutoCompaction;

use crate::bootstrap::ClusterSpec;
use crate::version;

/// Logs how the member divides its memory.
pub(crate) fn log_memory_budget(memory: &MemoryBudget) {
    tracing::info!(
        "memory-limit-bytes" = memory.limit,
        "value-memory-bytes" = memory.values,
        "page-cache-bytes" = memory.page_cache,
        "log-entries-bytes" = memory.log_entries,
        "write-buffer-bytes" = memory.write_buffers,
        "request-memory-bytes" = memory.requests,
        "recent-events-bytes" = memory.recent_events,
        "watch-memory-bytes" = memory.watches,
        "backup-buffer-bytes" = memory.backup_buffer,
        "set the memory budget"
    );
}

/// Logs `starting an etcd server` with every setting, under etcd's keys and in etcd's order.
///
/// `cluster` is `None` if the member already has a WAL.
pub(crate) fn log_settings(config: &MemberConfig, cluster: Option<&ClusterSpec>) {
    let MemberConfig { raft, listen, advertise, limits, checks, bootstrap, .. } = config;
    let (discovery, v2) = (&bootstrap.discovery, bootstrap.v2_discovery.as_ref());
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let wal_dir = config.wal_dir.as_deref().unwrap_or("".as_ref()).display().to_string();
    let quota = Some(config.storage.quota_bytes).filter(|bytes| *bytes != 0);
    let (mode, retention) = describe_compaction(config.compaction.auto);
    tracing::info!(
        "etcd-version" = version::ETCD, "git-sha" = version::GIT_SHA,
        "go-version" = version::TOOLCHAIN, "go-os" = version::OS, "go-arch" = version::ARCH,
        "max-cpu-set" = cpus, "max-cpu-available" = cpus,
        "member-initialized" = cluster.is_none(),
        name = config.name,
        "data-dir" = config.data_dir.display().to_string(),
        "wal-dir" = wal_dir, "wal-dir-dedicated" = wal_dir,
        "member-dir" = config.member_dir().display().to_string(),
        "force-new-cluster" = bootstrap.force_new_cluster,
        "heartbeat-interval" = %GoDuration::from_std(raft.tick),
        "election-timeout" = %GoDuration::from_std(raft.tick.saturating_mul(raft.election_ticks)),
        "initial-election-tick-advance" = raft.initial_election_tick_advance,
        "snapshot-count" = raft.snapshot_count,
        "max-wals" = raft.max_wals, "max-snapshots" = raft.max_snapshots,
        "snapshot-catchup-entries" = raft.catchup_entries,
        "initial-advertise-peer-urls" = %json_list(&advertise.peer),
        "listen-peer-urls" = %json_list(&listen.peer),
        "advertise-client-urls" = %json_list(&advertise.client),
        "listen-client-urls" = %json_list(&listen.client),
        "listen-metrics-urls" = %json_list(&listen.metrics),
        "local-address" = text_or_empty(config.member_local_address()),
        cors = %json_list(&config.http.cors),
        "host-whitelist" = %json_list(&config.http.host_whitelist),
        "initial-cluster" = text_or_empty(cluster.map(|cluster| &cluster.members)),
        "initial-cluster-state" = bootstrap.state.as_str(),
        "initial-cluster-token" = text_or_empty(cluster.map(|cluster| &cluster.token)),
        "quota-backend-bytes" = quota.unwrap_or(pintle_config::DEFAULT_QUOTA_BYTES),
        "max-request-bytes" = limits.max_request_bytes,
        "max-concurrent-streams" = limits.max_concurrent_streams,
        "pre-vote" = raft.pre_vote,
        "feature-gates" = %config.feature_gates,
        // Always false in etcd, too, since a feature gate replaced the option.
        "initial-corrupt-check" = false,
        "corrupt-check-time-interval" =
            %GoDuration::from_std(checks.corrupt_check_time.unwrap_or_default()),
        "compact-check-time-interval" = %GoDuration::from_std(checks.compact_hash_check_time),
        "auto-compaction-mode" = mode,
        "auto-compaction-retention" = retention, "auto-compaction-interval" = retention,
        // These two are those of etcd 3.5.
        "discovery-url" = v2.map(|v2| &v2.url),
        "discovery-proxy" = v2.map(|v2| pintle_net::loggable_proxy_url(&v2.proxy)),
        "discovery-token" = discovery.token,
        "discovery-endpoints" = discovery.endpoints.join(","),
        "discovery-dial-timeout" = %GoDuration::from_std(discovery.dial_timeout),
        "discovery-request-timeout" = %GoDuration::from_std(discovery.request_timeout),
        "discovery-keepalive-time" = %GoDuration::from_std(discovery.keepalive_time),
        "discovery-keepalive-timeout" = %GoDuration::from_std(discovery.keepalive_timeout),
        "discovery-insecure-transport" = discovery.tls.insecure_transport,
        "discovery-insecure-skip-tls-verify" = discovery.tls.insecure_skip_verify,
        "discovery-cert" = discovery.tls.cert.display().to_string(),
        "discovery-key" = discovery.tls.key.display().to_string(),
        "discovery-cacert" = discovery.tls.cacert.display().to_string(),
        // Unlike etcd, which also logs the password.
        "discovery-user" = discovery.user.split(':').next(),
        "downgrade-check-interval" = %GoDuration::from_std(checks.downgrade_check_time),
        "max-learners" = limits.max_learners,
        "v2-deprecation" = "write-only",
        "starting an etcd server"
    );
}

/// Returns the mode and the retention. etcd also logs a number of revisions as a duration.
fn describe_compaction(auto: AutoCompaction) -> (&'static str, String) {
    match auto {
        AutoCompaction::Off => ("periodic", GoDuration(0).to_string()),
        AutoCompaction::Periodic(time) => ("periodic", GoDuration::from_std(time).to_string()),
        AutoCompaction::Revision(count) => ("revision", GoDuration(count).to_string()),
    }
}

fn text_or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::bootstrap::ClusterSpec;
    use pintle_config::MemberConfig;
    use pintle_config::options::command_line::{Parsed, parse};

    /// The line that etcd 3.7.1 logs with these options, from the message on.
    const ETCD: &str = include_str!("startup_log.json");
    const OPTIONS: &[&str] = &[
        "--data-dir=r/d",
        "--name=m1",
        "--listen-client-urls=http://127.0.0.1:0",
        "--advertise-client-urls=http://127.0.0.1:42379",
        "--listen-peer-urls=http://127.0.0.1:0",
        "--initial-advertise-peer-urls=http://127.0.0.1:42380",
        "--initial-cluster=m1=http://127.0.0.1:42380",
    ];
    /// Keys whose values depend on the build or the machine.
    const MACHINE_KEYS: &[&str] = &["git-sha", "go-version", "max-cpu-set", "max-cpu-available"];

    /// Splits the JSON object into its members, in order.
    fn members(json: &str) -> Vec<String> {
        let json = json.trim().trim_start_matches('{').trim_end_matches('}');
        let ours = json.find("\"msg\"").map_or(json, |at| &json[at..]);
        ours.split(",\"")
            .map(|member| member.trim_start_matches('"').to_owned())
            .map(|member| match MACHINE_KEYS.iter().find(|key| member.starts_with(**key)) {
                Some(key) => (*key).to_owned(),
                None => member,
            })
            .collect()
    }

    #[test]
    fn startup_line_is_etcds_except_for_build_and_machine() {
        let arguments: Vec<_> = OPTIONS.iter().map(|&option| option.into()).collect();
        let Parsed::Settings(settings, _) = parse(&arguments) else { panic!("does not read") };
        let config = MemberConfig::new(&settings, None).expect("the options are valid");
        let cluster = ClusterSpec {
            members: config.bootstrap.members().expect("the text is valid"),
            token: config.bootstrap.token.clone(),
        };
        let log = pintle_logging::Capture::start();
        super::log_settings(&config, Some(&cluster));
        let written = log.text();
        assert_eq!(members(&written), members(ETCD));
        assert!(members(ETCD).len() > 50);
    }
}
