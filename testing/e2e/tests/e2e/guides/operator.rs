//! An operator follows the manual: three members with TLS, users, backups and a real Prometheus,
//! and the ways out of their bad days.

use std::collections::BTreeSet;

use super::Guide;
use super::host::{Host, Network};
use super::secure_cluster::{backup_steps, restart_members, start_members};
use crate::monitoring::check_queries;
use crate::monitoring::prometheus::Prometheus;

struct Operator<'a> {
    hosts: &'a [Host],
    prometheus: Prometheus,
    troubleshooting: Guide,
    recovery: Guide,
}

const WRITE_QUOTAS: &str = "echo '- { prefix: app/, keys: 1000 }' >/etc/etcd/quotas.yaml
    echo quota-file: /etc/etcd/quotas.yaml >>/etc/etcd/etcd.conf.yml";

#[test]
#[ignore = "needs the programs of the guide, and Prometheus"]
fn alerts_announce_bad_days_and_the_manual_leads_out_of_them() {
    let network = Network::new("guide-operator", 3);
    let operator = Operator::install(&network.hosts);
    operator.run("etcdctl put app/a 1 && etcdctl put app/b 2");
    operator.prometheus.wait_for_samples("count(pintle_member_rejoin_ready == 1) == 3");
    operator.prometheus.wait_for_samples("min(pintle_backup_last_revision) >= 3");
    operator.wait_for_no_alerts();

    operator.delete_a_prefix();
    operator.fill_the_quota();
    operator.lose_a_disk();
    operator.change_the_leader_beside_a_learner();
    operator.lose_the_quorum(1.., &["report", "write"]);
    operator.claim_the_backups();
    // Only damage raises this alarm.
    check_queries(&operator.prometheus, &["CORRUPT"]);
    operator.lose_the_quorum(0.., &["preview", "restore"]);
    operator.restore_a_snapshot();
    operator.troubleshooting.assert_complete();
    operator.recovery.assert_complete();
}

impl<'a> Operator<'a> {
    fn install(hosts: &'a [Host]) -> Self {
        let monitoring = Guide::read_page("operate/monitoring.md");
        let operator = Self {
            hosts,
            prometheus: Prometheus::start(&hosts[0].localize(monitoring.block("settings"))),
            troubleshooting: Guide::read_page("operate/troubleshooting.md"),
            recovery: Guide::read_page("operate/recover.md"),
        };
        start_members(&hosts[0], "quota-backend-bytes: 4000000");
        operator.run(Guide::read_page("operate/security.md").block("application"));
        operator.run(&backup_steps());
        for host in hosts {
            host.run(WRITE_QUOTAS);
        }
        restart_members(&hosts[0]);
        operator.run("cd prod/clients/app; etcdctl --cert client.crt --key client.key put app/a 0");
        operator
    }

    /// Runs commands on the first host, which has the context.
    fn run(&self, commands: &str) -> String {
        self.hosts[0].run(commands)
    }

    /// The disk of the machine that runs this test may be slow or full.
    fn wait_for_no_alerts(&self) {
        let alerts = || -> BTreeSet<_> {
            let is_of_machine = |name: &String| name.contains("Disk") || name.contains("Slow");
            self.prometheus.alerts().into_iter().filter(|name| !is_of_machine(name)).collect()
        };
        // These look back for minutes, in which this test has restarted members.
        let lasting = ["EtcdMemberRestarts", "EtcdManyLeaderChanges", "EtcdWritesFail"];
        let is_calm = || alerts().iter().all(|name| lasting.contains(&name.as_str())).then_some(());
        assert!(
            pintle_e2e::wait_until(crate::timing::TIMEOUT, is_calm).is_some(),
            "{:?}",
            alerts()
        );
    }

    /// The backups do not know where the data of a recovered cluster came from.
    fn claim_the_backups(&self) {
        self.prometheus.wait_for_samples("sum(pintle_backup_disputed) == 3");
        self.prometheus.wait_for_alert("EtcdBackupNotRestorable", true);
        self.run("pintle backup claim");
        self.prometheus.wait_for_alert("EtcdBackupNotRestorable", false);
    }

    /// Waits until three voters serve the keys, and writes one.
    fn check_whole(&self) {
        let script = "until [ \"$(etcdctl member list | grep -c ', started, .*false$')\" = 3 ] &&
            etcdctl endpoint health; do sleep 0.2; done
            etcdctl put other 1 >/dev/null
            etcdctl get --prefix app/";
        assert!(self.run(script).ends_with("app/a\n1\napp/b\n2\n"));
    }

    fn delete_a_prefix(&self) {
        self.run("etcdctl del --prefix app/");
        let list = self.run(self.troubleshooting.block("deletions"));
        let (_, rest) = list.split_once("--rev").expect("the list names a revision");
        let revision = rest.split(|it: char| !it.is_ascii_digit()).find(|it| !it.is_empty());
        let undelete = self.troubleshooting.block("undelete");
        self.run(&format!("REVISION={}\n{undelete}", revision.expect("a number follows")));
        self.check_whole();
    }

    fn fill_the_quota(&self) {
        let fill =
            "while head -c 200000 /dev/zero | etcdctl put large 2>error; do :; done; cat error";
        assert!(self.run(fill).contains("database space exceeded"));
        self.prometheus.wait_for_alert("EtcdAlarmNoSpace", true);
        let quota = Guide::read_page("operate/quota.md");
        let advice = |variable: &str| {
            let report = self.run(&format!("! {variable} {}", quota.block("diagnose")));
            let (_, rest) = report.split_once("alarm NOSPACE").expect("the report has the alarm");
            rest.split_once("Remedy: ").expect("it has a remedy").1.to_owned()
        };
        assert!(advice("").starts_with("pintle --context=prod --endpoints=https://"));
        // The flag would be an error beside the variable.
        let variable = "ETCDCTL_ENDPOINTS=https://10.0.0.1:2379";
        assert!(advice(variable).starts_with("ETCDCTL_ENDPOINTS=https://"));
        self.run(quota.block("compact"));
        self.run(quota.block("disarm"));
        quota.assert_complete();
        self.check_whole();
        self.wait_for_no_alerts();
    }

    fn lose_a_disk(&self) {
        self.hosts[2].run("systemctl stop pintle && rm -r /var/lib/etcd/cluster");
        self.prometheus.wait_for_alert("EtcdMemberDown", true);
        self.run(self.troubleshooting.block("lost-disk"));
        self.check_whole();
        self.prometheus.wait_for_alert("EtcdMemberReplaced", true);
        self.prometheus.wait_for_alert("EtcdMemberDown", false);
    }

    /// The member that has added the learner then usually is a follower, which refuses a promotion
    /// by a certificate. A learner is promoted after three seconds, so a slow test may miss it.
    fn change_the_leader_beside_a_learner(&self) {
        let script = "ssh root@10.0.0.3 'systemctl stop pintle && rm -r /var/lib/etcd/cluster'
            export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379
            until before=$(etcdctl member list | grep ', c, '); do sleep 0.2; done
            ssh root@10.0.0.3 systemctl start pintle
            until now=$(etcdctl member list | grep 10.0.0.3:2380) && [ \"$now\" != \"$before\" ]
            do sleep 0.2; done
            follower=$(etcdctl endpoint status | awk -F', ' '$9 == \"false\" { print $2 }')
            etcdctl move-leader \"$follower\" || true";
        self.run(script);
        self.check_whole();
    }

    fn restore_a_snapshot(&self) {
        self.run("pintle snapshot save backup.db && pintle put app/later 1");
        self.run_on_all("stop");
        self.run(self.recovery.block("snapshot"));
        self.run_on_all("start");
        self.check_whole();
    }

    fn run_on_all(&self, block: &str) {
        self.hosts.iter().for_each(|host| drop(host.run(self.recovery.block(block))));
    }

    /// Wipes these hosts, and makes a new cluster on the first one with blocks of the manual.
    fn lose_the_quorum(&self, lost: std::ops::RangeFrom<usize>, remedy: &[&str]) {
        let is_shipped =
            "max(etcd_debugging_mvcc_current_revision) == min(pintle_backup_last_revision)";
        self.prometheus.wait_for_samples(is_shipped);
        for host in &self.hosts[lost.clone()] {
            host.run("systemctl stop pintle && rm -r /var/lib/etcd/*");
        }
        let alert = if lost.start == 0 { "EtcdAllMembersDown" } else { "EtcdNoLeader" };
        self.prometheus.wait_for_alert(alert, true);
        self.hosts[lost].iter().for_each(|host| drop(host.run("systemctl start pintle")));
        self.prometheus.wait_for_alert("EtcdMemberWaiting", true);

        self.run_on_all("stop");
        for block in remedy {
            self.run(self.recovery.block(block));
        }
        self.run_on_all("start");
        self.check_whole();
        for name in [alert, "EtcdMemberWaiting", "EtcdMemberDown"] {
            self.prometheus.wait_for_alert(name, false);
        }
    }
}
