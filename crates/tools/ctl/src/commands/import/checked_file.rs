//! The keys of a file that was checked. They are kept in a temporary file, so exactly these keys
//! are imported, also if the input is a pipe or changes meanwhile.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Seek as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use pintle_client::KeyWriter;
use pintle_print::progress::{Progress, Unit};
use pintle_print::text::quote;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::PutRequest;

use super::batch::LeaseRule;
use crate::Error;
use crate::key_file::{self, Item, ReadOptions};

const NO_VALUES: &str = "no key has a value, as with `get --keys-only`. If the values are meant \
                         to be empty, make the file with `export`, or give each key \"value\":\"\"";

/// `--prefix` and `--dest-prefix`.
pub(super) struct Selection {
    pub(super) prefix: Option<Bytes>,
    pub(super) dest_prefix: Option<Bytes>,
}

impl Selection {
    /// Returns the key to write, or `None` if it is not selected. `exported` is the prefix that the
    /// file names.
    fn destination(&self, key: Bytes, exported: &Bytes) -> Result<Option<Bytes>, String> {
        let prefix = self.prefix.as_ref().unwrap_or(exported);
        let key = match (key.strip_prefix(&prefix[..]), &self.dest_prefix) {
            (None, _) if self.prefix.is_some() => return Ok(None),
            (_, None) => key,
            (Some(rest), Some(dest_prefix)) => [dest_prefix, rest].concat().into(),
            (None, Some(_)) => {
                return Err(format!(
                    "the key does not begin with {}, so it cannot be moved",
                    quote(prefix)
                ));
            }
        };
        if key.is_empty() { Err("the key would be empty".to_owned()) } else { Ok(Some(key)) }
    }
}

pub(super) struct CheckedFile {
    /// Each put follows its length.
    puts: BufReader<File>,
    pub(super) keys: u64,
    /// The number of times that each repeated key is still to come.
    occurrences: HashMap<Bytes, u64>,
    repeated: u64,
    unselected: u64,
    with_lease: u64,
    with_flags: u64,
    /// The first key that is moved, and its new name.
    first_move: Option<[Bytes; 2]>,
}

impl CheckedFile {
    /// Reads a file, or standard input for `-`.
    pub(super) fn read(
        path: &[u8],
        options: ReadOptions,
        selection: Selection,
    ) -> Result<Self, Error> {
        let name =
            if path == b"-" { "standard input".into() } else { String::from_utf8_lossy(path) };
        let input: io::Result<Box<dyn Read>> = match path {
            b"-" => Ok(Box::new(io::stdin())),
            _ => File::open(OsStr::from_bytes(path)).map(|file| Box::new(file) as _),
        };
        let checked = input
            .map_err(|it| pintle_goformat::os_error_text(&it))
            .and_then(|it| Self::check(it, options, &selection));
        checked.map_err(|text| Error::invalid_input(format!("{name}: {text}. Nothing was written")))
    }

    fn check(
        input: impl Read,
        options: ReadOptions,
        selection: &Selection,
    ) -> Result<Self, String> {
        let mut puts = BufWriter::new(tempfile::tempfile().map_err(temporary_file_error)?);
        let (progress, hasher) =
            (Progress::new("Checking keys", Unit::Items, None), RandomState::new());
        let (mut exported, mut hashes) = (Bytes::new(), Vec::new());
        let (mut unselected, mut with_lease, mut with_flags) = (0, 0, 0);
        let (mut without_value, mut first_move) = (0, None);
        let (mut scope, mut scopes, mut occurrences) = (None, HashMap::new(), HashMap::new());
        key_file::read(input, options, |line, item| {
            match item {
                Item::Header(prefix) => exported = prefix,
                Item::Flags => with_flags += 1,
                Item::NoValue => without_value += 1,
                Item::MayRepeat(own) => scope = Some(hasher.hash_one(own)),
                Item::End => {}
                Item::Key(put) => {
                    progress.add(1);
                    let Some(key) = selection.destination(put.key.clone(), &exported)? else {
                        unselected += 1;
                        return Ok(());
                    };
                    if key.len() + put.value.len() > options.max_request_bytes {
                        return Err(format!("{} is larger than --max-request-bytes", quote(&key)));
                    }
                    if first_move.is_none() && key != put.key {
                        first_move = Some([put.key, key.clone()]);
                    }
                    with_lease += u64::from(put.lease != 0);
                    if scope.is_some_and(|own| scopes.insert(key.clone(), own) == Some(own)) {
                        *occurrences.entry(key.clone()).or_insert(1) += 1;
                    } else {
                        hashes.push((hasher.hash_one(&key), line));
                    }
                    let encoded = PutRequest { key, ..put }.encode_to_vec();
                    let record = [&(encoded.len() as u64).to_be_bytes()[..], &encoded].concat();
                    puts.write_all(&record).map_err(temporary_file_error)?;
                }
            }
            Ok(())
        })?;
        check_distinct(&mut hashes)?;
        puts.rewind().map_err(temporary_file_error)?;
        let puts = BufReader::new(puts.into_parts().0);
        let keys = hashes.len() as u64;
        let repeated: u64 = occurrences.values().map(|count| count - 1).sum();
        if keys == 0 && unselected > 0 {
            let advice = "to put them under a prefix, use --dest-prefix";
            return Err(format!("none of its {unselected} keys begins with --prefix; {advice}"));
        }
        if keys > 0 && without_value == keys + repeated + unselected {
            return Err(NO_VALUES.to_owned());
        }
        Ok(Self {
            puts,
            keys,
            occurrences,
            repeated,
            unselected,
            with_lease,
            with_flags,
            first_move,
        })
    }

    /// Returns a sentence for each kind of key that is not simply copied.
    pub(super) fn notes(&self, leases: LeaseRule) -> Vec<String> {
        let kinds = [
            (self.unselected, "do not begin with --prefix, and are left out"),
            (self.repeated, "occur again later in the file, and get the later value"),
            (self.with_flags, "have flags or a namespace of Consul, which are not imported"),
            (self.with_lease, leases.description()),
        ];
        let present = kinds.into_iter().filter(|(count, _)| *count > 0);
        let moved = self
            .first_move
            .iter()
            .map(|[old, new]| format!("Keys are moved: {} becomes {}.", quote(old), quote(new)));
        present.map(|(count, text)| format!("{count} keys {text}.")).chain(moved).collect()
    }

    /// Returns the next keys that fit into a transaction.
    pub(super) fn next_batch(&mut self) -> io::Result<Option<Vec<PutRequest>>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < KeyWriter::BATCH_KEYS
            && bytes < KeyWriter::BATCH_BYTES as u64
            && !self.puts.fill_buf()?.is_empty()
        {
            let mut len = [0; 8];
            self.puts.read_exact(&mut len)?;
            let mut encoded = vec![0; u64::from_be_bytes(len) as usize];
            self.puts.read_exact(&mut encoded)?;
            let put = PutRequest::decode(Bytes::from(encoded)).map_err(io::Error::other)?;
            match self.occurrences.get_mut(&put.key) {
                Some(count @ 2..) => *count -= 1,
                _ => {
                    bytes += u64::from_be_bytes(len);
                    batch.push(put);
                }
            }
        }
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    }
}

/// Checks the hashes of keys, each with its line.
fn check_distinct(hashes: &mut [(u64, u64)]) -> Result<(), String> {
    // Two of ten million keys have the same hash by chance in one of 400,000 runs.
    hashes.sort_unstable();
    let repeated = hashes.windows(2).filter(|pair| pair[0].0 == pair[1].0);
    if let Some((second, first)) = repeated.map(|pair| (pair[1].1, pair[0].1)).min() {
        return Err(format!("line {second}: a key is repeated; it first occurs in line {first}"));
    }
    Ok(())
}

fn temporary_file_error(error: io::Error) -> String {
    format!(
        "cannot write a temporary copy: {}; set TMPDIR to a directory with space for it",
        pintle_goformat::os_error_text(&error)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_file::Encoding;

    fn check(text: &str, encoding: Encoding) -> Result<CheckedFile, String> {
        let options =
            ReadOptions { is_map: false, encoding: Some(encoding), max_request_bytes: 100 };
        CheckedFile::check(text.as_bytes(), options, &Selection { prefix: None, dest_prefix: None })
    }

    #[test]
    fn the_last_value_of_a_key_counts_only_in_a_file_for_consul() {
        let text = r#"[{"key":"a","value":"MQ=="}, {"key":"a","value":"Mg=="}]"#;
        let mut file = check(text, Encoding::Consul).unwrap();
        assert_eq!((file.keys, file.repeated), (1, 1));
        let batch = file.next_batch().unwrap().unwrap();
        assert_eq!(Vec::from_iter(batch.into_iter().map(|put| put.value)), ["2"]);
        assert!(check(text, Encoding::Text).err().unwrap().contains("is repeated"));
        let text = r#"[{"key":"a","namespace":"prod"}, {"key":"a","namespace":"test"}]"#;
        assert!(check(text, Encoding::Consul).err().unwrap().contains("is repeated"));
    }

    #[test]
    fn a_file_without_any_value_is_refused() {
        let file = |more| format!(r#"{{"kvs":[{{"key":"YQ=="}},{{"key":"Yg=="{more}}}]}}"#);
        assert_eq!(check(&file(""), Encoding::Base64).err().unwrap(), NO_VALUES);
        assert_eq!(check(&file(r#","value":"""#), Encoding::Base64).unwrap().keys, 2);
    }
}
