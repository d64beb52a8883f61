//! DNS messages (RFC 1035) with one question, for SRV (RFC 2782) and PTR records.

use std::net::IpAddr;

use super::{SrvRecord, UDP_BYTES};

const TYPE_PTR: u16 = 12;
const TYPE_SRV: u16 = 33;
const TYPE_OPT: u16 = 41;
const CLASS_IN: u16 = 1;
const HEADER_BYTES: usize = 12;
/// Flags in the header (RFC 1035, section 4.1.1).
const FLAG_RESPONSE: u16 = 0x8000;
const FLAG_TRUNCATED: u16 = 0x0200;
const FLAG_RECURSION_DESIRED: u16 = 0x0100;
const RESPONSE_CODE_MASK: u16 = 0x000f;
const NXDOMAIN: u16 = 3;
const MAX_NAME_BYTES: usize = 255;
const MAX_LABEL_BYTES: usize = 63;
/// Limit of compression pointers in a name. A name has at most this many labels, so more pointers
/// mean a loop.
const MAX_POINTERS: usize = 127;

/// The result in a server's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Response {
    Records(Vec<SrvRecord>),
    /// Names of an address.
    Names(Vec<String>),
    /// The name does not exist or has no such records.
    NotFound,
    /// The response is too long for UDP.
    Truncated,
    /// The server has returned an error.
    ServerFailure,
}

/// A query for the records of a name.
#[derive(Debug)]
pub(super) struct Query {
    record_type: u16,
    bytes: Vec<u8>,
    question_end: usize,
}

impl Query {
    /// Returns a query for SRV records, or `None` if the name is invalid. It must end with a dot.
    pub(super) fn srv(id: u16, name: &str) -> Option<Query> {
        Query::new(id, name, TYPE_SRV)
    }

    /// Returns a query for the names of an address.
    pub(super) fn ptr(id: u16, address: IpAddr) -> Option<Query> {
        let name = match address {
            IpAddr::V4(address) => {
                let [a, b, c, d] = address.octets();
                format!("{d}.{c}.{b}.{a}.in-addr.arpa.")
            }
            IpAddr::V6(address) => {
                let mut name = String::new();
                for byte in address.octets().iter().rev() {
                    name.push_str(&format!("{:x}.{:x}.", byte & 0xf, byte >> 4));
                }
                name + "ip6.arpa."
            }
        };
        Query::new(id, &name, TYPE_PTR)
    }

    fn new(id: u16, name: &str, record_type: u16) -> Option<Query> {
        let mut bytes = Vec::with_capacity(64);
        // Flags, then the numbers of questions, answers, authority records and additional records
        // (one, with the UDP size).
        for field in [id, FLAG_RECURSION_DESIRED, 1, 0, 0, 1] {
            bytes.extend(field.to_be_bytes());
        }
        for label in name.strip_suffix('.')?.split('.') {
            if label.is_empty() || label.len() > MAX_LABEL_BYTES {
                return None;
            }
            bytes.push(u8::try_from(label.len()).ok()?);
            bytes.extend(label.as_bytes());
        }
        bytes.push(0);
        if bytes.len() - HEADER_BYTES > MAX_NAME_BYTES {
            return None;
        }
        bytes.extend(record_type.to_be_bytes());
        bytes.extend(CLASS_IN.to_be_bytes());
        let question_end = bytes.len();
        bytes.push(0);
        for field in [TYPE_OPT, UDP_BYTES, 0, 0, 0] {
            bytes.extend(field.to_be_bytes());
        }
        Some(Query { record_type, bytes, question_end })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Parses the response to this query. Returns `None` for malformed and other messages.
    pub(super) fn parse_response(&self, message: &[u8]) -> Option<Response> {
        let mut reader = Reader { message, position: 0 };
        let (id, flags) = (reader.read_u16()?, reader.read_u16()?);
        let (questions, answers) = (reader.read_u16()?, reader.read_u16()?);
        reader.skip(4)?;
        let our_question = self.bytes.get(HEADER_BYTES..self.question_end)?;
        let question = message.get(HEADER_BYTES..self.question_end)?;
        let is_response_to_this = id.to_be_bytes() == *self.bytes.get(..2)?
            && flags & FLAG_RESPONSE != 0
            && questions == 1
            && question.eq_ignore_ascii_case(our_question);
        if !is_response_to_this {
            return None;
        }
        reader.position = self.question_end;
        Some(match flags & RESPONSE_CODE_MASK {
            NXDOMAIN => Response::NotFound,
            0 if flags & FLAG_TRUNCATED != 0 => Response::Truncated,
            0 if self.record_type == TYPE_PTR => {
                match reader.records(answers, TYPE_PTR, Reader::name)? {
                    names if names.is_empty() => Response::NotFound,
                    names => Response::Names(names),
                }
            }
            0 => match reader.records(answers, TYPE_SRV, Reader::srv_record)? {
                records if records.is_empty() => Response::NotFound,
                records => Response::Records(records),
            },
            _ => Response::ServerFailure,
        })
    }
}

struct Reader<'a> {
    message: &'a [u8],
    position: usize,
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let end = self.position.checked_add(length)?;
        let taken = self.message.get(self.position..end)?;
        self.position = end;
        Some(taken)
    }

    fn skip(&mut self, length: usize) -> Option<()> {
        self.take(length).map(|_| ())
    }

    fn read_u16(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    /// Parses `count` records and returns those of the wanted type. Other records, such as aliases,
    /// are skipped.
    fn records<T>(
        &mut self,
        count: u16,
        wanted: u16,
        read: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut records = Vec::new();
        for _ in 0..count {
            self.name()?;
            let (record_type, class) = (self.read_u16()?, self.read_u16()?);
            self.skip(4)?;
            let length = usize::from(self.read_u16()?);
            let end = self.position.checked_add(length)?;
            if record_type == wanted && class == CLASS_IN {
                records.push(read(self)?);
                if self.position != end {
                    return None;
                }
            } else {
                self.skip(length)?;
            }
        }
        Some(records)
    }

    fn srv_record(&mut self) -> Option<SrvRecord> {
        let (priority, weight, port) = (self.read_u16()?, self.read_u16()?, self.read_u16()?);
        Some(SrvRecord { priority, weight, port, target: self.name()? })
    }

    /// Parses a name, which may contain compression pointers.
    fn name(&mut self) -> Option<String> {
        let mut name = String::new();
        let mut after = None;
        let mut pointers = 0;
        loop {
            let [length] = self.take(1)? else { return None };
            match length >> 6 {
                0 if *length == 0 => break,
                0 => {
                    let label = str::from_utf8(self.take(usize::from(*length))?).ok()?;
                    if label.contains('.') || name.len() + label.len() > MAX_NAME_BYTES {
                        return None;
                    }
                    if !name.is_empty() {
                        name.push('.');
                    }
                    name.push_str(label);
                }
                3 => {
                    let [low] = self.take(1)? else { return None };
                    after.get_or_insert(self.position);
                    self.position = usize::from(u16::from_be_bytes([length & 0x3f, *low]));
                    pointers += 1;
                    if pointers > MAX_POINTERS {
                        return None;
                    }
                }
                _ => return None,
            }
        }
        self.position = after.unwrap_or(self.position);
        Some(name)
    }
}
