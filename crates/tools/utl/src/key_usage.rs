use std::collections::HashMap;
use std::ops::Bound;
use std::path::Path;

use pintle_datadir::MemberDir;
use pintle_mvcc::KvFields;
use pintle_print::key_usage::{KeyUsage, PrefixUsage, prefix_of};

use crate::{DbOpener, Error};

/// Returns what occupies the space of a stopped member's db file, with all stored revisions. The
/// file is not changed.
pub fn key_usage(opener: &DbOpener, data_dir: &Path) -> Result<KeyUsage, Error> {
    let image = opener.open_image(&MemberDir::of(data_dir).db())?;
    let mut revisions: HashMap<Vec<u8>, u64> = HashMap::new();
    let mut prefixes: HashMap<Vec<u8>, PrefixUsage> = HashMap::new();
    let bucket = image.backend.snapshot().bucket(b"key")?;
    for record in bucket.iter().flat_map(|it| it.range(Bound::Unbounded, Bound::Unbounded)) {
        let (_, value) = record?;
        let key = KvFields::parse(&value)?.key;
        let prefix = prefixes.entry(prefix_of(key).to_vec()).or_default();
        prefix.bytes += value.len() as u64;
        match revisions.get_mut(key) {
            Some(revisions) => *revisions += 1,
            None => {
                revisions.insert(key.to_vec(), 1);
                prefix.keys += 1;
            }
        }
    }
    let mut usage = KeyUsage::default();
    for (prefix, sizes) in prefixes {
        usage.add_prefix(PrefixUsage { prefix: prefix.into(), ..sizes });
    }
    for (key, revisions) in revisions {
        usage.add_key(&key, revisions);
    }
    Ok(usage)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::fixture::Fixture;

    #[test]
    fn counts_all_revisions() {
        let fixture = Fixture::new();
        fixture.restore(Path::new("/data"));
        let usage = super::key_usage(&fixture.opener(), Path::new("/data"));
        let findings = usage.expect("the db file is valid").findings();
        let texts: Vec<_> = findings.iter().map(|finding| finding.text.as_str()).collect();
        let expected = [
            "largest prefixes: \"k\" 102 B in 6 keys",
            "keys with the most revisions: \"k1\" 2, \"k5\" 2",
        ];
        assert_eq!(texts, expected);
    }
}
