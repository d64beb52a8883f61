//! The certificates with which clients connect.
//!
//! The guarantee: each open connection with a certificate is in a row, or is counted as unlisted.
//! The memory has a fixed bound.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use pintle_net::{CertificateInfo, needs_renewal};
use pintle_proto::pintlepb::ClientCertificate;
use tokio::time::Instant;

const MAX_ROWS: usize = 4096;
/// The limits of X.509 for a common name and a serial number. Longer ones are cut.
const MAX_NAME_CHARS: usize = 64;
const MAX_SERIAL_BYTES: usize = 20;
/// The time for which a row outlasts its last connection, since some clients connect for each call.
const RETENTION: Duration = Duration::from_mins(10);

/// The table of certificates. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ClientCertificates(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    rows: BTreeMap<Arc<Identity>, Usage>,
    unlisted_connections: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    name: String,
    issuer: String,
    serial: Vec<u8>,
    not_before: i64,
    not_after: i64,
}

#[derive(Debug)]
struct Usage {
    connections: u64,
    address: Option<IpAddr>,
    /// The last time at which a connection has ended.
    closed_at: Instant,
}

/// A connection that counts until this is dropped.
#[derive(Debug)]
pub(crate) struct CertificateUse {
    certificates: ClientCertificates,
    /// `None` if the table had no room.
    identity: Option<Arc<Identity>>,
}

impl ClientCertificates {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unpoisoned()
    }

    pub(crate) fn add(&self, info: &CertificateInfo, address: Option<IpAddr>) -> CertificateUse {
        let identity = Identity {
            name: info.common_name.chars().take(MAX_NAME_CHARS).collect(),
            issuer: info.issuer_name.chars().take(MAX_NAME_CHARS).collect(),
            serial: info.serial.iter().copied().take(MAX_SERIAL_BYTES).collect(),
            not_before: info.not_before,
            not_after: info.not_after,
        };
        let Table { rows, unlisted_connections } = &mut *self.table();
        let known = rows.get_key_value(&identity).map(|(known, _)| Arc::clone(known));
        if known.is_none() && rows.len() == MAX_ROWS {
            rows.retain(|_, usage| usage.connections > 0);
        }
        let identity = known.or_else(|| (rows.len() < MAX_ROWS).then(|| Arc::new(identity)));
        if let Some(identity) = &identity {
            let unused = Usage { connections: 0, address, closed_at: Instant::now() };
            let usage = rows.entry(Arc::clone(identity)).or_insert(unused);
            usage.connections += 1;
            usage.address = address;
        } else {
            *unlisted_connections += 1;
        }
        CertificateUse { certificates: self.clone(), identity }
    }

    /// Returns the rows, and the number of connections that are in none.
    pub(crate) fn list(&self) -> (Vec<ClientCertificate>, u64) {
        let Table { rows, unlisted_connections } = &mut *self.table();
        rows.retain(|_, usage| usage.connections > 0 || usage.closed_at.elapsed() < RETENTION);
        let rows = rows.iter().map(|(identity, usage)| ClientCertificate {
            name: identity.name.clone(),
            issuer: identity.issuer.clone(),
            serial: identity.serial.clone().into(),
            not_before: identity.not_before,
            not_after: identity.not_after,
            connections: usage.connections,
            address: usage.address.map(|address| address.to_string()).unwrap_or_default(),
        });
        (rows.collect(), *unlisted_connections)
    }

    /// Counts the certificates that need a renewal.
    pub(crate) fn count_expiring(&self, unix_seconds: i64) -> usize {
        let is_expiring =
            |it: &&ClientCertificate| needs_renewal(it.not_before, it.not_after, unix_seconds);
        self.list().0.iter().filter(is_expiring).count()
    }
}

impl Drop for CertificateUse {
    fn drop(&mut self) {
        let mut table = self.certificates.table();
        let Some(identity) = &self.identity else {
            table.unlisted_connections -= 1;
            return;
        };
        let usage = table.rows.get_mut(identity).expect("a row with connections stays");
        usage.connections -= 1;
        usage.closed_at = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 24 * 3600;

    fn certificate(number: usize, days: i64) -> CertificateInfo {
        let common_name = format!("{number}{}", "x".repeat(1000));
        CertificateInfo { common_name, not_after: days * DAY, ..CertificateInfo::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_row_lasts_while_it_has_connections_and_ten_minutes_longer() {
        let certificates = ClientCertificates::default();
        let connections = || Vec::from_iter(certificates.list().0.iter().map(|it| it.connections));
        let uses = [0, 0].map(|number| certificates.add(&certificate(number, 1), None));
        tokio::time::advance(2 * RETENTION).await;
        assert_eq!(connections(), [2]);
        drop(uses);
        assert_eq!(connections(), [0]);
        tokio::time::advance(RETENTION).await;
        assert_eq!(connections(), [0; 0]);
    }

    #[test]
    fn connections_beyond_the_bound_are_counted_and_displace_only_unused_rows() {
        let certificates = ClientCertificates::default();
        let add = |number| certificates.add(&certificate(number, 1), None);
        drop(add(0));
        let uses = Vec::from_iter((1..=MAX_ROWS + 2).chain([1]).map(add));
        let (rows, unlisted) = certificates.list();
        assert_eq!((rows.len(), unlisted), (MAX_ROWS, 2));
        assert!(rows.iter().all(|it| it.connections > 0 && it.name.len() == MAX_NAME_CHARS));
        drop(uses);
        assert_eq!(certificates.list().1, 0);
    }

    #[test]
    fn a_certificate_counts_as_expiring_in_the_last_part_of_a_long_life() {
        for (days, today, count) in [(365, 334, 0), (365, 336, 1), (90, 61, 0), (1, 2, 0)] {
            let certificates = ClientCertificates::default();
            let _connection = certificates.add(&certificate(0, days), None);
            assert_eq!(certificates.count_expiring(today * DAY), count, "day {today} of {days}");
        }
    }
}
