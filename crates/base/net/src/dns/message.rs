//! Queries for SRV and PTR records, and the meaning of their responses.

use hickory_proto::op::{self, Edns, Header, Message, MessageType, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};

use super::UDP_BYTES;

/// The result in a server's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Response {
    /// At least one record of the wanted type.
    Records(Vec<RData>),
    /// The name does not exist or has no such records.
    NotFound,
    /// The response is too long for UDP.
    Truncated,
    /// The server has returned an error.
    ServerFailure,
}

/// A query for the records of a name. Its id is random, so that a response is hard to forge.
#[derive(Debug)]
pub(super) struct Query(Message);

impl Query {
    pub(super) fn new(name: Name, record_type: RecordType) -> Query {
        let mut message = Message::query();
        message.metadata.recursion_desired = true;
        message.edns.insert(Edns::new()).set_max_payload(UDP_BYTES);
        message.add_query(op::Query::query(name, record_type));
        Query(message)
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        self.0.to_vec().expect("a valid name fits into a message")
    }

    /// Parses the response to this query. Returns `None` for malformed and other messages.
    pub(super) fn parse_response(&self, bytes: &[u8]) -> Option<Response> {
        // A truncated response may end within a record, and only the answers matter.
        let mut decoder = BinDecoder::new(bytes);
        let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
        let question = op::Query::read(&mut decoder).ok()?;
        let is_response_to_this = metadata.id == self.0.metadata.id
            && metadata.message_type == MessageType::Response
            && counts.queries == 1
            && self.0.queries.contains(&question);
        if !is_response_to_this {
            return None;
        }
        Some(match metadata.response_code {
            ResponseCode::NXDomain => Response::NotFound,
            ResponseCode::NoError if metadata.truncation => Response::Truncated,
            ResponseCode::NoError => {
                let (count, op_code) = (counts.answers.into(), metadata.op_code);
                let (answers, ..) =
                    Message::read_records(&mut decoder, count, false, op_code).ok()?;
                let wanted =
                    answers.into_iter().filter(|it| it.record_type() == question.query_type);
                let records = Vec::from_iter(wanted.map(|record| record.data));
                if records.is_empty() { Response::NotFound } else { Response::Records(records) }
            }
            _ => Response::ServerFailure,
        })
    }
}
