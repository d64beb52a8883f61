//! Converts the configuration to the options of `node` and `api`.

use pintle_api::Access;
use pintle_config::MemberConfig;
use pintle_net::Url;
use pintle_node::Bootstrap;

use crate::start::BoundMember;

pub(crate) fn limits(config: &MemberConfig) -> pintle_api::Limits {
    pintle_api::Limits {
        request_bytes: to_usize(config.limits.max_request_bytes),
        txn_ops: to_usize(config.limits.max_txn_ops),
        concurrent_streams: config.limits.max_concurrent_streams,
        watch_progress_interval: config.watch_progress_notify_interval,
        warning_unary_duration: config.warning_unary_request_duration,
        extensive_metrics: config.http.extensive_metrics,
        go_metrics: config.http.go_metrics,
        pprof: config.http.pprof,
        v2: config.http.v2,
        stop_serving_on_defrag: config.feature_gates.enabled("StopGRPCServiceOnDefrag"),
        keepalive: config.keepalive,
        clients: config.client_limits,
    }
}

pub(crate) fn access(config: &MemberConfig) -> Access {
    Access {
        hosts: config.http.host_whitelist.clone(),
        origins: config.http.cors.clone(),
        refuses_other_sites: !config.http.is_cors_explicit,
        own_names: own_host_names(config),
        gateway: config.http.enable_grpc_gateway,
        command_line: pintle_config::options::public_command_line(std::env::args_os()),
    }
}

/// Returns the host names in the member's client URLs and in `--host-whitelist`.
pub(crate) fn own_host_names(config: &MemberConfig) -> Vec<String> {
    let urls = [&config.advertise.client, &config.listen.client, &config.listen.client_http];
    let names = urls.into_iter().flatten().map(|url| url.hostname().to_owned());
    names.chain(config.http.host_whitelist.iter().cloned()).collect()
}

pub(crate) fn node_options(
    member: &BoundMember,
    bootstrap: Option<Bootstrap>,
) -> pintle_node::Options {
    let config = &member.config;
    let url_strings =
        |urls: &[Url]| -> Vec<String> { urls.iter().map(|url| url.as_str().to_owned()).collect() };
    pintle_node::Options {
        name: config.name.clone(),
        data_dir: config.data_dir.clone(),
        wal_dir: config.wal_dir.clone(),
        client_urls: url_strings(&config.advertise.client),
        bootstrap,
        force_new_cluster: config.bootstrap.force_new_cluster,
        keys_per_step: pintle_node::Options::KEYS_PER_STEP,
        busy_entries: pintle_node::Options::BUSY_ENTRIES,
        request_bytes: to_usize(config.limits.max_request_bytes),
        max_learners: usize::try_from(config.limits.max_learners).unwrap_or_default(),
        learner_serves_clients: config.healing.learner_serves_clients,
        corrupt_check_interval: config.checks.corrupt_check_time,
        compact_hash_check_interval: config
            .feature_gates
            .enabled("CompactHashCheck")
            .then_some(config.checks.compact_hash_check_time),
        downgrade_check_interval: config.checks.downgrade_check_time,
        lease_checkpoint_interval: pintle_node::Options::LEASE_CHECKPOINT_INTERVAL,
        initial_corrupt_check: config.feature_gates.enabled("InitialCorruptCheck"),
        warning_apply_duration: config.warning_apply_duration,
        features: features(config),
        value_budget_bytes: to_usize(config.memory.values),
        // Only history is read through this cache: the newest values have their own memory.
        page_cache_bytes: to_usize(config.memory.page_cache),
        recent_events_bytes: to_usize(config.memory.recent_events),
        log_memory_bytes: config.memory.log_entries,
        // The alternative is that the whole cluster waits.
        stalled_log_memory_bytes: config.memory.limit.map_or(0, |limit| limit / 2),
        log_tail_bytes: pintle_node::Options::LOG_TAIL_BYTES,
        log_keep_time: pintle_node::Options::LOG_KEEP_TIME,
        write_buffer_bytes: to_usize(config.memory.write_buffers),
        watch_memory_bytes: to_usize(config.memory.watches),
        enable_v2: config.http.v2,
        v2_history_len: to_usize(config.v2_history),
        process_id: member.process_id,
        hold_cpu: config.hold_cpu,
        raft: config.raft,
        storage: config.storage,
        compaction: config.compaction,
        rejoin: config.healing.rejoin,
        protections: config.protections,
        simple_token_ttl: config.auth.simple_token_ttl(),
    }
}

fn features(config: &MemberConfig) -> Vec<pintle_node::Feature> {
    let gates = config.feature_gates.all();
    gates.map(|(name, stage, enabled)| pintle_node::Feature { name, stage, enabled }).collect()
}

pub(crate) fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
