/// The status codes of gRPC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Code {
    /// Success.
    Ok = 0,
    /// The client canceled the call.
    Canceled = 1,
    /// An error without a better code.
    Unknown = 2,
    /// The request is invalid in any state.
    InvalidArgument = 3,
    /// The client's deadline has expired.
    DeadlineExceeded = 4,
    /// The requested object does not exist.
    NotFound = 5,
    /// The object to create already exists.
    AlreadyExists = 6,
    /// The user lacks the permission.
    PermissionDenied = 7,
    /// A limit or quota is exceeded.
    ResourceExhausted = 8,
    /// The request is not possible in the current state.
    FailedPrecondition = 9,
    /// A conflict with another request.
    Aborted = 10,
    /// A compacted or future revision.
    OutOfRange = 11,
    /// The call does not exist.
    Unimplemented = 12,
    /// An internal error of the server.
    Internal = 13,
    /// A temporary error; the client may retry.
    Unavailable = 14,
    /// Data is lost or corrupt.
    DataLoss = 15,
    /// The credentials are missing or invalid.
    Unauthenticated = 16,
}

impl Code {
    /// All codes, indexed by their number.
    pub const ALL: [Self; 17] = [
        Self::Ok,
        Self::Canceled,
        Self::Unknown,
        Self::InvalidArgument,
        Self::DeadlineExceeded,
        Self::NotFound,
        Self::AlreadyExists,
        Self::PermissionDenied,
        Self::ResourceExhausted,
        Self::FailedPrecondition,
        Self::Aborted,
        Self::OutOfRange,
        Self::Unimplemented,
        Self::Internal,
        Self::Unavailable,
        Self::DataLoss,
        Self::Unauthenticated,
    ];

    /// Returns the name in etcd's metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Canceled => "Canceled",
            Self::Unknown => "Unknown",
            Self::InvalidArgument => "InvalidArgument",
            Self::DeadlineExceeded => "DeadlineExceeded",
            Self::NotFound => "NotFound",
            Self::AlreadyExists => "AlreadyExists",
            Self::PermissionDenied => "PermissionDenied",
            Self::ResourceExhausted => "ResourceExhausted",
            Self::FailedPrecondition => "FailedPrecondition",
            Self::Aborted => "Aborted",
            Self::OutOfRange => "OutOfRange",
            Self::Unimplemented => "Unimplemented",
            Self::Internal => "Internal",
            Self::Unavailable => "Unavailable",
            Self::DataLoss => "DataLoss",
            Self::Unauthenticated => "Unauthenticated",
        }
    }
}
