use crate::json;

/// The error codes that etcd 3.4 and 3.5 return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "`row` has the texts")]
pub enum ErrorCode {
    KeyNotFound,
    CompareFailed,
    NotAFile,
    NotADirectory,
    KeyExists,
    RootIsReadOnly,
    DirectoryNotEmpty,
    Unauthorized,
    PrevValueRequired,
    TtlNotANumber,
    IndexNotANumber,
    InvalidField,
    InvalidForm,
    ValueOnRefresh,
    TtlRequiredOnRefresh,
    RaftInternal,
    HistoryCleared,
}

impl ErrorCode {
    /// Returns the number, the message and the HTTP status.
    fn row(self) -> (u16, &'static str, u16) {
        match self {
            Self::KeyNotFound => (100, "Key not found", 404),
            Self::CompareFailed => (101, "Compare failed", 412),
            Self::NotAFile => (102, "Not a file", 403),
            Self::NotADirectory => (104, "Not a directory", 400),
            Self::KeyExists => (105, "Key already exists", 412),
            Self::RootIsReadOnly => (107, "Root is read only", 400),
            Self::DirectoryNotEmpty => (108, "Directory not empty", 403),
            Self::Unauthorized => (110, "The request requires user authentication", 401),
            Self::PrevValueRequired => (201, "PrevValue is Required in POST form", 400),
            Self::TtlNotANumber => (202, "The given TTL in POST form is not a number", 400),
            Self::IndexNotANumber => (203, "The given index in POST form is not a number", 400),
            Self::InvalidField => (209, "Invalid field", 400),
            Self::InvalidForm => (210, "Invalid POST form", 400),
            Self::ValueOnRefresh => (211, "Value provided on refresh", 400),
            Self::TtlRequiredOnRefresh => (212, "A TTL must be provided on refresh", 400),
            Self::RaftInternal => (300, "Raft Internal Error", 500),
            Self::HistoryCleared => {
                (401, "The event in requested index is outdated and cleared", 400)
            }
        }
    }

    /// Returns the number in etcd's replies.
    pub fn number(self) -> u16 {
        self.row().0
    }

    /// Returns the text that belongs to the number.
    pub fn message(self) -> &'static str {
        self.row().1
    }

    /// Returns the status of the HTTP response.
    pub fn http_status(self) -> u16 {
        self.row().2
    }
}

/// An error of the v2 API.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} ({cause})", code.message())]
pub struct Error {
    /// The kind of error.
    pub code: ErrorCode,
    /// Details, often a path. It may be empty.
    pub cause: String,
    /// The index of the store, which the header `X-Etcd-Index` repeats. It is 0 if the request did
    /// not reach the store.
    pub index: u64,
}

impl Error {
    /// Creates an error about a request that has not reached the store.
    pub fn in_request(code: ErrorCode, cause: impl Into<String>) -> Self {
        Self { code, cause: cause.into(), index: 0 }
    }

    /// Returns the body of the reply, without a line break. `prefix` is removed from the path in
    /// `cause`.
    pub fn to_json(&self, prefix: &str) -> Vec<u8> {
        let mut out = vec![b'{'];
        json::write_number(&mut out, "errorCode", self.code.number());
        json::write_string(&mut out, "message", self.code.message());
        let cause = self.cause.strip_prefix(prefix).unwrap_or(&self.cause);
        if !cause.is_empty() {
            json::write_string(&mut out, "cause", cause);
        }
        json::write_number(&mut out, "index", self.index);
        out.push(b'}');
        out
    }
}
