//! The promise of quotas: a program under an enforced rule cannot stop the writes of the others.
//! `PINTLE_SEEDS` sets the number of random rule files.

use pintle_e2e::{Cluster, Server, TempDir};
use pintle_env::Random;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest};

use super::quotas::start;
use super::{assert_fails, ok, quota_flag, run};

const PREFIXES: [&str; 3] = ["/app/", "/app/in/", "/app/in/deep/"];
const WRITERS: usize = 16;
/// Together, the writers try to write the store's quota several times.
const WRITES: usize = 100;
const QUOTA: &str = "--quota-backend-bytes=8000000";

fn random_rules(random: &mut Random) -> String {
    let mut rules = "- { prefix: /other/, bytes: 1kB }\n".to_owned();
    for pattern in [["/app/", "/*/"][random.index(2)], "/app/*/", "/app/in/deep/"] {
        let is_outermost = rules.lines().count() == 1;
        let bytes = 200 + random.below(300);
        let more = ["", "", "history-bytes: 500kB,", "keys: 5,"][random.index(4)];
        let enforce = is_outermost || random.chance(1, 2);
        if is_outermost || random.chance(2, 3) {
            rules += &format!(
                "- {{ prefix: {pattern}, bytes: {bytes}kB, {more} enforce: {enforce} }}\n"
            );
        }
    }
    rules
}

/// Writes in one of several manners. Returns the number of refusals by a quota.
fn run_away(cluster: &Cluster, mut random: Random) -> usize {
    let (at, prefix) = (random.index(cluster.size()), PREFIXES[random.index(3)]);
    let (keys, manner) = ([1, 1, 3, 1000][random.index(4)], random.index(3));
    let mut refusals = 0;
    for number in 0..WRITES {
        let key = bytes::Bytes::from(format!("{prefix}{}", random.below(keys)));
        let ignore_value = manner == 1 && number > 0;
        let value = vec![0; if ignore_value { 0 } else { random.index(80_000) }].into();
        if let Err(error) = cluster
            .call(at, &PutRequest { key: key.clone(), value, ignore_value, ..Default::default() })
        {
            refusals += usize::from(error.message.contains("quota of prefix"));
        }
        if manner == 2 {
            cluster.call_until_ok(at, &DeleteRangeRequest { key, ..Default::default() }).unwrap();
        }
        if refusals == 10 {
            break;
        }
    }
    refusals
}

#[test]
fn no_writer_under_random_rules_stops_the_others() {
    for seed in 0..std::env::var("PINTLE_SEEDS").map_or(4, |text| text.parse().unwrap()) {
        let (mut random, dir) = (Random::new(seed), TempDir::new("rules"));
        let rules = random_rules(&mut random);
        let pintle = Server::pintle();
        let members = vec![&pintle; [1, 3][seed as usize % 2]];
        let cluster =
            &Cluster::start("promise", &members, &[QUOTA, &quota_flag(&dir, &rules)]).unwrap();
        let refusals: usize = std::thread::scope(|scope| {
            let randoms = [(); WRITERS].map(|()| random.split());
            let writers = randoms.map(|random| scope.spawn(move || run_away(cluster, random)));
            writers.into_iter().map(|writer| writer.join().unwrap()).sum()
        });
        for key in ["/other/a", "/other/a", "/other/a", "free"] {
            let put = cluster.call(0, &PutRequest { key: key.into(), ..Default::default() });
            assert!(
                put.is_ok() && refusals > 0,
                "seed {seed}, {refusals} refusals: {put:?}\n{rules}"
            );
        }
    }
}

#[test]
fn a_program_can_fill_its_rule_after_another_has_taken_the_spare_space() {
    for seed in 0..std::env::var("PINTLE_SEEDS").map_or(4, |text| text.parse().unwrap()) {
        let (mut random, dir) = (Random::new(seed), TempDir::new("rules"));
        let (size, pattern) = (500_000 + random.index(2_500_000), ["/b/", "/*/"][random.index(2)]);
        let rules =
            format!("- {{ prefix: /a/, bytes: 200kB }}\n- {{ prefix: {pattern}, bytes: {size} }}");
        let flags = [QUOTA, "--unsafe-no-fsync", &quota_flag(&dir, &rules)];
        let cluster = Cluster::start("spare", &[&Server::pintle()], &flags).unwrap();
        let put = |key: &str, bytes: usize| {
            let (key, value) = (key.to_owned().into(), vec![0; bytes - key.len()].into());
            cluster.call(0, &PutRequest { key, value, ..Default::default() })
        };
        let [noisy, quiet] = [(); 2].map(|()| 10_000 + random.index(70_000));
        let rewrite =
            || (0..).find_map(|count| Some((count, put("/a/key", noisy).err()?))).unwrap();
        let (count, refusal) = rewrite();
        assert!(refusal.message.contains("no spare space"), "seed {seed}: {refusal:?}");
        assert!(count * noisy > 1_000_000, "seed {seed}: {count} writes of {noisy} bytes");
        for number in 0..size / quiet {
            let reply = put(&format!("/b/{number}"), quiet);
            assert!(reply.is_ok(), "seed {seed}, write {number}: {reply:?}\n{rules}");
            if random.chance(1, 20) {
                rewrite();
            }
        }
    }
}

#[test]
fn without_spare_space_only_history_is_refused() {
    let dir = TempDir::new("rules");
    let rules = "- { prefix: /a/, keys: 100 }\n- { prefix: /b/, bytes: 60kB }\n\
                 - { prefix: /unused/, bytes: 1GB }";
    let flags = [QUOTA, "--unsafe-no-fsync", &quota_flag(&dir, rules)];
    let cluster = Cluster::start("spare", &[&Server::pintle()], &flags).unwrap();
    let put = |key: &str| {
        let (key, value) = (key.to_owned().into(), vec![0; 50_000].into());
        cluster.call(0, &PutRequest { key, value, ..Default::default() })
    };
    (0..90).for_each(|number| _ = put(&format!("/a/{number}")).unwrap());
    put("/b/key").unwrap();
    put("/b/key").expect("a full prefix without history can be updated");
    assert!(put("/b/key").unwrap_err().message.contains("no spare space"));
}

#[test]
fn many_small_prefixes_do_not_fill_the_store_together() {
    let dir = TempDir::new("rules");
    let flags = [QUOTA, "--unsafe-no-fsync", &quota_flag(&dir, "- { prefix: /*/, bytes: 100kB }")];
    let cluster = Cluster::start("small", &[&Server::pintle()], &flags).unwrap();
    let put = |key: String| {
        cluster.call(
            0,
            &PutRequest { key: key.into(), value: vec![0; 32_000].into(), ..Default::default() },
        )
    };
    let errors: Vec<_> =
        (0..270).filter_map(|number| put(format!("/{}/a", number % 150)).err()).collect();
    assert!(errors.last().unwrap().message.contains("quota of prefix"));
    put("other".to_owned()).unwrap();
}

#[test]
fn a_writer_of_large_values_does_not_fill_a_small_store() {
    for quota in [QUOTA, "--quota-backend-bytes=16000000"] {
        let (member, _dir) = start("- { prefix: /*/, bytes: 1MB }", &[quota]);
        let puts = std::iter::repeat_with(|| run(&member, "put /large/a", &"x".repeat(900_000)));
        assert_fails(puts.take(30).find(|put| put.code != 0).unwrap(), "quota of prefix");
        ok(&member, "put /quiet/a 1");
    }
}

#[test]
fn a_full_prefix_takes_writes_again_once_it_is_emptied() {
    let (member, _dir) = start("- { prefix: a/, bytes: 10kB, history-bytes: 20kB }", &[]);
    let put = |key| format!("put a/{key} {}", "x".repeat(4990));
    for key in [1, 1, 2, 2] {
        ok(&member, &put(key));
    }
    assert_fails(run(&member, &put(3), ""), "delete keys");
    ok(&member, "del --prefix a/");
    ok(&member, &put(3));
}

#[test]
fn diagnose_finds_that_keys_without_a_slash_have_filled_the_store() {
    let (member, _dir) = start("", &["--quota-backend-bytes=1000000"]);
    ok(&member, "put small/a 1");
    while run(&member, "put large", &"x".repeat(300_000)).code == 0 {}
    let report = run(&member, "diagnose", "").stdout;
    assert!(report.contains("are keys outside any directory"), "{report}");
}
