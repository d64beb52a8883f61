//! An operator follows the manual: three members with TLS, users, backups and a real Prometheus,
//! and the ways out of their bad days.

use std::collections::BTreeSet;

use super::Guide;
use super::host::{Host, Network};
use super::systemd::{issue_certificates, start_members};
use crate::monitoring::check_queries;
use crate::monitoring::prometheus::Prometheus;

struct Operator<'a> {
    hosts: &'a [Host],
    environment: String,
    prometheus: Prometheus,
    troubleshooting: Guide,
    recovery: Guide,
}

const WRITE_QUOTAS: &str = "echo '- { prefix: app/, keys: 1000 }' >/etc/etcd/quotas.yaml";

#[test]
#[ignore = "needs the programs of the guide, and Prometheus"]
fn alerts_announce_bad_days_and_the_manual_leads_out_of_them() {
    let network = Network::new("guide-operator", 4);
    let operator = Operator::install(&network.hosts[..3]);
    operator.run(0, "etcdctl put app/a 1 && etcdctl put app/b 2");
    operator.prometheus.wait_for_samples("count(pintle_member_rejoin_ready == 1) == 3");
    operator.prometheus.wait_for_samples("min(pintle_backup_last_revision) >= 3");
    operator.wait_for_no_alerts();

    operator.delete_a_prefix();
    operator.fill_the_quota();
    operator.lose_a_disk();
    operator.change_the_leader_beside_a_learner();
    operator.add_and_remove(&network.hosts[3]);
    operator.replace_the_authority();
    operator.lose_the_quorum(1.., &["report", "write"]);
    operator.claim_the_backups();
    // Only damage raises this alarm.
    check_queries(&operator.prometheus, &["CORRUPT"]);
    operator.lose_the_quorum(0.., &["restore"]);
    operator.troubleshooting.assert_complete();
    operator.recovery.assert_complete();
}

impl<'a> Operator<'a> {
    fn install(hosts: &'a [Host]) -> Self {
        let monitoring = Guide::read_page("operate/monitoring.md");
        let operator = Self {
            hosts,
            prometheus: Prometheus::start(&hosts[0].localize(monitoring.block("settings"))),
            environment: start_members(hosts) + "export ETCDCTL_COMMAND_TIMEOUT=60s\n",
            troubleshooting: Guide::read_page("operate/troubleshooting.md"),
            recovery: Guide::read_page("operate/recover.md"),
        };
        let (systemd, security) =
            (Guide::read("systemd.md"), Guide::read_page("operate/security.md"));
        operator.run(0, security.block("enable"));
        operator.run(0, security.block("application"));
        operator.run(0, systemd.block("backup-key"));
        for (at, host) in hosts.iter().enumerate() {
            host.run(systemd.block("join"));
            host.run(security.block("peer-names"));
            host.run(systemd.block("backups"));
            host.run(WRITE_QUOTAS);
            host.run("echo ETCD_QUOTA_FILE=/etc/etcd/quotas.yaml >>/etc/default/etcd");
            host.run("echo ETCD_QUOTA_BACKEND_BYTES=4000000 >>/etc/default/etcd");
            operator.run(at, Guide::read_page("operate/upgrades.md").block("restart"));
        }

        operator.run(0, &format!("{}issue app DNS:app,IP:127.0.0.1", issue_certificates(&systemd)));
        let script = "export ETCDCTL_CERT=pki/app.crt ETCDCTL_KEY=pki/app.key
            etcdctl put app/a 0
            if etcdctl put other 0; then exit 1; fi
            as() { curl -f --cacert pki/ca.crt --cert pki/$1.crt --key pki/$1.key $2; }
            as m1 https://10.0.0.2:2380/members
            ! as app https://10.0.0.2:2380/members";
        operator.run(0, script);
        operator
    }

    fn run(&self, host: usize, commands: &str) -> String {
        self.hosts[host].run(&format!("{}{commands}", self.environment))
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
        self.run(0, "pintle backup claim");
        self.prometheus.wait_for_alert("EtcdBackupNotRestorable", false);
    }

    /// Waits until three voters serve the keys, and writes one.
    fn check_whole(&self) {
        let script = "until [ \"$(etcdctl member list | grep -c ', started, .*false$')\" = 3 ] &&
            etcdctl endpoint health; do sleep 0.2; done
            etcdctl put other 1 >/dev/null
            etcdctl get --prefix app/";
        assert!(self.run(0, script).ends_with("app/a\n1\napp/b\n2\n"));
    }

    fn delete_a_prefix(&self) {
        self.run(0, "etcdctl del --prefix app/");
        let list = self.run(0, self.troubleshooting.block("deletions"));
        let (_, rest) = list.split_once("--rev").expect("the list names a revision");
        let revision = rest.split(|it: char| !it.is_ascii_digit()).find(|it| !it.is_empty());
        let undelete = self.troubleshooting.block("undelete");
        self.run(0, &format!("REVISION={}\n{undelete}", revision.expect("a number follows")));
        self.check_whole();
    }

    fn fill_the_quota(&self) {
        let fill =
            "while head -c 200000 /dev/zero | etcdctl put large 2>error; do :; done; cat error";
        assert!(self.run(0, fill).contains("database space exceeded"));
        self.prometheus.wait_for_alert("EtcdAlarmNoSpace", true);
        let quota = Guide::read_page("operate/quota.md");
        let report = self.run(0, &format!("! {}", quota.block("diagnose")));
        let (_, advice) = report.split_once("alarm NOSPACE").expect("the report has the alarm");
        // The flag would be an error beside the variable.
        assert!(advice.contains("Remedy: ETCDCTL_ENDPOINTS=https://"), "{report}");
        self.run(0, &format!("unset ETCDCTL_COMMAND_TIMEOUT\n{}", quota.block("compact")));
        self.run(0, quota.block("disarm"));
        quota.assert_complete();
        self.check_whole();
        self.wait_for_no_alerts();
    }

    fn lose_a_disk(&self) {
        self.hosts[2].run("systemctl stop pintle && rm -r /var/lib/etcd/cluster");
        self.prometheus.wait_for_alert("EtcdMemberDown", true);
        self.run(2, self.troubleshooting.block("lost-disk"));
        self.check_whole();
        self.prometheus.wait_for_alert("EtcdMemberReplaced", true);
        self.prometheus.wait_for_alert("EtcdMemberDown", false);
    }

    /// The member that has added the learner then usually is a follower, which refuses a promotion
    /// by a certificate. A learner is promoted after three seconds, so a slow test may miss it.
    fn change_the_leader_beside_a_learner(&self) {
        let script = "systemctl stop pintle && rm -r /var/lib/etcd/cluster
            export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379
            until before=$(etcdctl member list | grep ', m3, '); do sleep 0.2; done
            systemctl start pintle
            until now=$(etcdctl member list | grep 10.0.0.3:2380) && [ \"$now\" != \"$before\" ]
            do sleep 0.2; done
            follower=$(etcdctl endpoint status | awk -F', ' '$9 == \"false\" { print $2 }')
            etcdctl move-leader \"$follower\" || true";
        self.run(2, script);
        self.check_whole();
    }

    fn add_and_remove(&self, new: &Host) {
        let systemd = Guide::read("systemd.md");
        self.run(0, &format!("{}{}", issue_certificates(&systemd), systemd.block("add-user")));
        for at in 0..self.hosts.len() {
            self.run(at, systemd.block("add-name"));
            self.run(at, Guide::read_page("operate/upgrades.md").block("restart"));
        }
        self.run(0, systemd.block("add-copy"));
        new.adopt("/etc/default/etcd", &self.hosts[0]);
        new.run(WRITE_QUOTAS);
        new.run(systemd.block("start"));
        let script = "until m4=$(etcdctl member list | grep ', started, m4, .*false$')
            do sleep 0.2; done
            until list=$(etcdctl member list) && [[ $list != *', m4, '* ]]
            do etcdctl member remove \"${m4%%,*}\" || sleep 0.2; done";
        self.run(0, script);
        new.run("systemctl stop pintle");
        self.check_whole();
    }

    fn replace_the_authority(&self) {
        let (systemd, security) =
            (Guide::read("systemd.md"), Guide::read_page("operate/security.md"));
        self.run(0, &format!("mv pki pki.old\n{}", systemd.block("certificates")));
        for step in
            [security.block("trust-both"), systemd.block("copy"), security.block("trust-new")]
        {
            self.run(0, step);
            self.check_whole();
        }
        let script =
            "with() { curl -f --cacert pki/ca.crt --cert $1/client.crt --key $1/client.key $2; }
            with pki https://10.0.0.2:2379/version
            ! with pki.old https://10.0.0.2:2379/version";
        self.run(0, script);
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

        let on_all = |block| {
            self.hosts.iter().for_each(|host| drop(host.run(self.recovery.block(block))));
        };
        on_all("stop");
        for block in remedy {
            self.run(0, self.recovery.block(block));
        }
        on_all("start");
        self.check_whole();
        for name in [alert, "EtcdMemberWaiting", "EtcdMemberDown"] {
            self.prometheus.wait_for_alert(name, false);
        }
    }
}
