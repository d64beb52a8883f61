//! The load of clients and prefixes, for `top`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use pintle_goformat::human_bytes;
use pintle_proto::pintlepb::{Load, LoadTable, TopResponse};

use crate::json::{self, Object};
use crate::text::{hex_text, readable};
use crate::{Printable, table};

const COLUMNS: [&str; 5] = ["REQUESTS/s", "RECEIVED/s", "SENT/s", "WATCHES", "WAITING/s"];
const OTHERS: &str = "(others)";
/// The number of lines of the plain text that are neither rows nor errors.
pub const FIXED_LINES: usize = 7;

/// The measure by which rows are sorted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The sum of a row's shares in the four other measures, so that any kind of load shows.
    All,
    /// Requests per second.
    Requests,
    /// Bytes received and sent per second.
    Bytes,
    /// The number of watches.
    Watches,
    /// Waiting time per second.
    Waiting,
}

impl Order {
    /// All orders. Their names begin with different letters.
    pub const ALL: [Order; 5] =
        [Order::All, Order::Requests, Order::Bytes, Order::Watches, Order::Waiting];

    /// Returns the name for `--sort`.
    pub fn name(self) -> &'static str {
        match self {
            Order::All => "all",
            Order::Requests => "requests",
            Order::Bytes => "bytes",
            Order::Watches => "watches",
            Order::Waiting => "time",
        }
    }
}

/// The load of some members together.
#[derive(Debug, Clone, Default)]
pub struct ClusterLoad {
    member_ids: Vec<u64>,
    /// Endpoints without a reply, with their errors.
    failures: Vec<(String, String)>,
    clients: Rows,
    prefixes: Rows,
}

#[derive(Debug, Clone, Default)]
struct Rows {
    by_name: BTreeMap<Bytes, Rates>,
    others: Rates,
}

/// Load per second, and the number of watches.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Rates {
    requests: f64,
    received_bytes: f64,
    sent_bytes: f64,
    watches: u64,
    waiting_seconds: f64,
}

/// The largest rows of a [`ClusterLoad`].
#[derive(Debug, Clone, Copy)]
pub struct Top<'a> {
    /// The load.
    pub load: &'a ClusterLoad,
    /// The order of the rows.
    pub order: Order,
    /// The number of rows of each table. The rest is added up in one more.
    pub rows: usize,
}

impl ClusterLoad {
    /// Adds the reply of a member, unless it has replied at another endpoint already.
    pub fn add(&mut self, reply: TopResponse) {
        let member_id = reply.header.unwrap_or_default().member_id;
        if !self.member_ids.contains(&member_id) {
            self.member_ids.push(member_id);
            let seconds = reply.duration_us.max(1) as f64 / 1e6;
            self.clients.add(reply.clients.unwrap_or_default(), seconds);
            self.prefixes.add(reply.prefixes.unwrap_or_default(), seconds);
        }
    }

    /// Adds an endpoint that has not replied.
    pub fn add_failure(&mut self, endpoint: &str, error: &str) {
        self.failures.push((readable(endpoint.as_bytes(), &[]), readable(error.as_bytes(), &[])));
    }

    /// Returns whether no member has replied.
    pub fn is_empty(&self) -> bool {
        self.member_ids.is_empty()
    }

    /// Returns a line for each endpoint that has not replied.
    pub fn failure_lines(&self) -> impl ExactSizeIterator<Item = String> {
        let failures = self.failures.iter();
        failures.map(|(endpoint, error)| format!("Failed to get the load of {endpoint} ({error})"))
    }
}

impl Rows {
    fn add(&mut self, table: LoadTable, seconds: f64) {
        for row in table.rows {
            self.by_name.entry(row.name).or_default().add(Rates::new(row.load, seconds));
        }
        self.others.add(Rates::new(table.others, seconds));
    }
}

impl Rates {
    fn new(load: Option<Load>, seconds: f64) -> Rates {
        let load = load.unwrap_or_default();
        Rates {
            requests: load.requests as f64 / seconds,
            received_bytes: load.received_bytes as f64 / seconds,
            sent_bytes: load.sent_bytes as f64 / seconds,
            watches: load.watches,
            waiting_seconds: load.wait_us as f64 / 1e6 / seconds,
        }
    }

    fn add(&mut self, other: Rates) {
        self.requests += other.requests;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.watches = self.watches.saturating_add(other.watches);
        self.waiting_seconds += other.waiting_seconds;
    }

    fn measure(&self, order: Order, total: &Rates) -> f64 {
        match order {
            Order::Requests => self.requests,
            Order::Bytes => self.received_bytes + self.sent_bytes,
            Order::Watches => self.watches as f64,
            Order::Waiting => self.waiting_seconds,
            Order::All => {
                let share = |order| self.measure(order, total) / total.measure(order, total);
                let measures = Order::ALL.into_iter().filter(|order| *order != Order::All);
                measures.map(share).filter(|share| share.is_finite()).sum()
            }
        }
    }

    fn cells(&self) -> [String; 5] {
        [
            format!("{:.1}", self.requests),
            human_bytes(self.received_bytes.ceil() as u64),
            human_bytes(self.sent_bytes.ceil() as u64),
            self.watches.to_string(),
            format!("{:.3} s", self.waiting_seconds),
        ]
    }

    fn add_fields(&self, object: Object) -> String {
        object
            .raw("requests_per_second", &format!("{:.2}", self.requests))
            .raw("received_bytes_per_second", &format!("{:.0}", self.received_bytes.ceil()))
            .raw("sent_bytes_per_second", &format!("{:.0}", self.sent_bytes.ceil()))
            .number("watches", self.watches)
            .raw("waiting_seconds_per_second", &format!("{:.6}", self.waiting_seconds))
            .finish()
    }
}

impl Top<'_> {
    /// Returns the largest rows with printable names, and the sum of the others.
    fn select(&self, rows: &Rows, hex: bool) -> (Vec<(String, Rates)>, Rates) {
        let (mut total, mut others) = (rows.others, rows.others);
        rows.by_name.values().for_each(|rates| total.add(*rates));
        let mut sorted: Vec<_> = rows.by_name.iter().collect();
        let measure = |rates: &Rates| rates.measure(self.order, &total);
        sorted.sort_by(|(_, a), (_, b)| measure(b).total_cmp(&measure(a)));
        sorted.iter().skip(self.rows).for_each(|(_, rates)| others.add(**rates));
        let text = |name: &[u8]| if hex { hex_text(name) } else { readable(name, &[]) };
        let largest = sorted.into_iter().take(self.rows);
        (largest.map(|(name, rates)| (text(name), *rates)).collect(), others)
    }

    /// Returns the title and the lines of both tables.
    fn sections(&self, hex: bool) -> [(&'static str, Vec<(String, Rates)>); 2] {
        [("CLIENT", &self.load.clients, false), ("PREFIX", &self.load.prefixes, hex)].map(
            |(title, rows, hex)| {
                let (mut rows, others) = self.select(rows, hex);
                rows.extend((others != Rates::default()).then(|| (OTHERS.to_owned(), others)));
                (title, rows)
            },
        )
    }
}

impl Printable for Top<'_> {
    fn simple(&self, hex: bool) -> String {
        let members = self.load.member_ids.len();
        let noun = if members == 1 { "member" } else { "members" };
        let mut out = format!("Load of {members} {noun}, sorted by {}\n", self.order.name());
        for (title, rows) in self.sections(hex) {
            out.push('\n');
            let rows = rows.iter().map(|(name, rates)| (name.as_str(), rates.cells()));
            for (name, cells) in [(title, COLUMNS.map(String::from))].into_iter().chain(rows) {
                // The name is last, because it can have any width.
                let [requests, received, sent, watches, waiting] = cells;
                // Writing to a String cannot fail.
                let _ = writeln!(
                    out,
                    "{requests:>10} {received:>11} {sent:>8} {watches:>8} {waiting:>10}  {name}"
                );
            }
        }
        out
    }

    fn json(&self, hex: bool) -> String {
        let failures = self.load.failures.iter().map(|(endpoint, error)| {
            Object::new().string("endpoint", endpoint).string("error", error).finish()
        });
        let mut object = Object::new()
            .number("members", self.load.member_ids.len() as u64)
            .raw("errors", &json::array(failures));
        for (field, rows, hex) in
            [("clients", &self.load.clients, false), ("prefixes", &self.load.prefixes, hex)]
        {
            let (rows, others) = self.select(rows, hex);
            let rows = rows.iter();
            let rows =
                rows.map(|(name, rates)| rates.add_fields(Object::new().string("name", name)));
            object = object.raw(field, &json::array(rows));
            object = object.raw(&format!("other_{field}"), &others.add_fields(Object::new()));
        }
        object.line()
    }

    fn table(&self, hex: bool) -> Option<String> {
        let tables = self.sections(hex).map(|(title, rows)| {
            let cells = |(name, rates): (String, Rates)| [&[name][..], &rates.cells()].concat();
            let rows: Vec<_> = rows.into_iter().map(cells).collect();
            table::render_texts(&[&[title][..], &COLUMNS].concat(), &rows, Vec::clone, 1)
        });
        Some(tables.concat())
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::ResponseHeader;
    use pintle_proto::pintlepb::LoadRow;

    use super::*;

    /// Returns the reply of a member that has the same rows for clients and prefixes.
    fn reply(member_id: u64, seconds: u64, rows: &[(&'static [u8], Load)]) -> TopResponse {
        let rows = rows.iter().map(|&(name, load)| LoadRow { name: name.into(), load: Some(load) });
        let table = Some(LoadTable { rows: rows.collect(), others: None });
        TopResponse {
            header: Some(ResponseHeader { member_id, ..ResponseHeader::default() }),
            duration_us: seconds * 1_000_000,
            clients: table.clone(),
            prefixes: table,
        }
    }

    fn load(requests: u64, sent_bytes: u64, watches: u64, wait_us: u64) -> Load {
        Load { requests, received_bytes: 0, sent_bytes, wait_us, watches }
    }

    #[test]
    fn rates_of_different_members_are_added() {
        let mut sum = ClusterLoad::default();
        sum.add(reply(1, 2, &[(b"a", load(20, 4000, 3, 1_000_000)), (b"b", load(1, 0, 0, 0))]));
        sum.add(reply(2, 4, &[(b"a", load(20, 4000, 4, 1_000_000)), (b"c", load(4, 0, 1, 0))]));
        sum.add(reply(2, 4, &[(b"a", load(99, 0, 0, 0))]));
        let section = |title| {
            format!(
                "\nREQUESTS/s  RECEIVED/s   SENT/s  WATCHES  WAITING/s  {title}\n      \
                 15.0         0 B   3.0 kB        7    0.750 s  a\n       \
                 1.5         0 B      0 B        1    0.000 s  (others)\n"
            )
        };
        let text = Top { load: &sum, order: Order::All, rows: 1 }.simple(false);
        let sections = section("CLIENT") + &section("PREFIX");
        assert_eq!(text, format!("Load of 2 members, sorted by all\n{sections}"));
        assert_eq!(text.lines().count(), FIXED_LINES + 2);
    }

    #[test]
    fn each_order_has_its_first_row() {
        let mut sum = ClusterLoad::default();
        let rows: [(&[u8], _); 5] = [
            (b"all", load(9, 9, 9, 9)),
            (b"requests", load(10, 0, 0, 0)),
            (b"bytes", load(0, 10, 0, 0)),
            (b"watches", load(0, 0, 10, 0)),
            (b"time", load(0, 0, 0, 10)),
        ];
        sum.add(reply(1, 1, &rows));
        for order in Order::ALL {
            let json = Top { load: &sum, order, rows: 1 }.json(false);
            let json: serde_json::Value = serde_json::from_str(&json).unwrap();
            assert_eq!(json["clients"][0]["name"], order.name());
            assert_eq!(json["prefixes"].as_array().unwrap().len(), 1);
        }
    }

    #[test]
    fn names_and_errors_cannot_control_the_terminal() {
        let mut sum = ClusterLoad::default();
        let names: [&[u8]; 3] = [b"\x1b[2J\r\n", b"\xff\x00", "\u{9b}31m\u{202e}".as_bytes()];
        sum.add(reply(1, 1, &names.map(|name| (name, load(1, 1, 1, 1)))));
        sum.add_failure("\x1b[2J", "\x07");
        let top = Top { load: &sum, order: Order::All, rows: 10 };
        let failures = sum.failure_lines().collect();
        for text in [top.simple(false), top.json(false), top.table(false).unwrap(), failures] {
            let is_harmless = |c: char| c == '\n' || !c.is_control() && c != '\u{202e}';
            assert!(text.chars().all(is_harmless) && text.contains("\\x1b[2J"), "{text:?}");
        }
        assert!(top.simple(true).ends_with("  \\xff\\x00\n"));
    }
}
