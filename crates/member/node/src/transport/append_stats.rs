//! Statistics of the appends between members.

/// Appends (`MsgApp`) that a member has exchanged with others.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AppendStats {
    /// Appends to all other members.
    pub sent: AppendRate,
    /// Appends of the leaders.
    pub received: AppendRate,
    /// Appends to each other member, by its id.
    pub followers: Vec<(u64, FollowerStats)>,
}

/// Number and current rate of appends. The rates are zero if there was none for a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct AppendRate {
    /// Number of appends since the start.
    pub count: u64,
    /// Appends per second.
    pub per_second: f64,
    /// Bytes per second.
    pub bytes_per_second: f64,
}

/// Appends to one member.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct FollowerStats {
    /// Appends that were sent.
    pub successes: u64,
    /// Appends that could not be sent.
    pub failures: u64,
    /// The time until the member acknowledges an append; `None` before the first one.
    pub latency: Option<Latency>,
}

/// Durations in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq)]
#[expect(missing_docs, reason = "the names are clear")]
pub struct Latency {
    pub last: f64,
    pub average: f64,
    pub standard_deviation: f64,
    pub minimum: f64,
    pub maximum: f64,
}
