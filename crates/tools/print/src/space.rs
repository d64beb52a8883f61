//! The sizes of prefixes and their quotas, for `du` and `quota status`.

use pintle_goformat::human_bytes;
use pintle_proto::Message as _;
use pintle_proto::pintlepb::{PrefixQuota, PrefixUsage, QuotasResponse, UsageResponse};

use crate::json::{self, Object};
use crate::text::{hex_text, readable};
use crate::{Printable, table};

const USAGE_COLUMNS: [&str; 4] = ["PREFIX", "SIZE", "HISTORY", "KEYS"];
const QUOTA_COLUMNS: [&str; 6] = ["PREFIX", "USED", "SIZE", "HISTORY", "KEYS", "REFUSED"];

fn name(prefix: &[u8], hex: bool) -> String {
    if hex { hex_text(prefix) } else { readable(prefix, &[]) }
}

fn usage_object(usage: &PrefixUsage, hex: bool) -> Object {
    Object::new()
        .string("prefix", &name(&usage.prefix, hex))
        .number("keys", usage.keys)
        .number("bytes", usage.bytes)
        .number("history_bytes", usage.history_bytes)
}

/// Aligns columns of numbers. The first column is printed last, because it can have any width.
fn align(columns: &[&str], mut rows: Vec<Vec<String>>) -> String {
    rows.insert(0, columns.iter().map(|title| (*title).to_owned()).collect());
    let width = |at: usize| rows.iter().map(|row| row[at].len()).max().unwrap_or(0);
    let widths: Vec<_> = (0..columns.len()).map(width).collect();
    let lines = rows.iter().map(|row| {
        let cells =
            row.iter().zip(&widths).skip(1).map(|(cell, width)| format!("{cell:>width$}  "));
        format!("{}{}\n", cells.collect::<String>(), row[0])
    });
    lines.collect()
}

fn usage_rows(reply: &UsageResponse, hex: bool) -> Vec<Vec<String>> {
    let row = |name, it: &PrefixUsage| {
        vec![name, human_bytes(it.bytes), human_bytes(it.history_bytes), it.keys.to_string()]
    };
    let directories = reply.directories.iter().map(|it| row(name(&it.prefix, hex), it));
    directories.chain(reply.total.iter().map(|it| row("(total)".to_owned(), it))).collect()
}

impl Printable for UsageResponse {
    fn simple(&self, hex: bool) -> String {
        align(&USAGE_COLUMNS, usage_rows(self, hex))
    }

    fn json(&self, hex: bool) -> String {
        let directories = self.directories.iter().map(|it| usage_object(it, hex).finish());
        usage_object(&self.total.clone().unwrap_or_default(), hex)
            .raw("directories", &json::array(directories))
            .number("omitted", self.omitted)
            .bool("incomplete", self.incomplete)
            .line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }

    fn table(&self, hex: bool) -> Option<String> {
        Some(table::render_texts(&USAGE_COLUMNS, &usage_rows(self, hex), Vec::clone, 1))
    }
}

fn quota_row(quota: &PrefixQuota, hex: bool) -> Vec<String> {
    let used = quota.used.clone().unwrap_or_default();
    let share = |used, limit: i64, format: fn(u64) -> String| match u64::try_from(limit) {
        Ok(limit) => format!("{} of {}", format(used), format(limit)),
        Err(_) => format(used),
    };
    vec![
        if used.prefix.is_empty() {
            "(all other keys)".to_owned()
        } else {
            name(&used.prefix, hex)
        },
        format!("{}%", quota.percent),
        share(used.bytes, quota.max_bytes, human_bytes),
        share(used.history_bytes, quota.max_history_bytes, human_bytes),
        share(used.keys, quota.max_keys, |keys| keys.to_string()),
        match quota.enforced {
            true => quota.refused.to_string(),
            false => format!("not enforced ({})", quota.tolerated),
        },
    ]
}

impl Printable for QuotasResponse {
    fn simple(&self, hex: bool) -> String {
        if self.digest.is_empty() {
            "This member has no --quota-file, so it limits no prefix.\n".to_owned()
        } else if self.quotas.is_empty() {
            "No prefix that you may read has a quota.\n".to_owned()
        } else {
            align(&QUOTA_COLUMNS, self.quotas.iter().map(|it| quota_row(it, hex)).collect())
        }
    }

    fn json(&self, hex: bool) -> String {
        let limit = |limit: i64| if limit < 0 { "null".to_owned() } else { limit.to_string() };
        let space =
            |bytes: u64| if self.store_bytes == 0 { "null".to_owned() } else { bytes.to_string() };
        let quotas = self.quotas.iter().map(|quota| {
            usage_object(&quota.used.clone().unwrap_or_default(), hex)
                .raw("max_keys", &limit(quota.max_keys))
                .raw("max_bytes", &limit(quota.max_bytes))
                .raw("max_history_bytes", &limit(quota.max_history_bytes))
                .number("percent", quota.percent)
                .bool("enforced", quota.enforced)
                .number("refused", quota.refused)
                .number("tolerated", quota.tolerated)
                .finish()
        });
        Object::new()
            .string("digest", &self.digest)
            .bool("outdated", self.outdated)
            .raw("quotas", &json::array(quotas))
            .number("omitted", self.omitted)
            .raw("store_bytes", &space(self.store_bytes))
            .raw("spare_bytes", &space(self.spare_bytes))
            .line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }

    fn table(&self, hex: bool) -> Option<String> {
        let rows: Vec<_> = self.quotas.iter().map(|it| quota_row(it, hex)).collect();
        Some(table::render_texts(&QUOTA_COLUMNS, &rows, Vec::clone, 1))
    }
}
