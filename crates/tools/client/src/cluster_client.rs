use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_proto::etcdserverpb::{
    AuthStatusRequest, AuthenticateRequest, AuthenticateResponse, RangeRequest, RangeResponse,
    StatusRequest,
};
use pintle_proto::rpc::Method;
use pintle_proto::{Code, Message, Rpc};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::channel::Policy;
use crate::{Call, Channel, Error, Metadata, Options, RetryPolicy, User};

/// Users or roles were changed after the request was checked, or after the token was issued.
const OLD_AUTH_REVISION: &str = "etcdserver: revision of auth store is old";
/// The number of repeated calls with a new token, and the delay before each.
const MAX_LOGIN_RETRIES: usize = 100;
const LOGIN_RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// A client of a cluster or of one member. Clones share its connections, and can be used
/// concurrently.
#[derive(Debug, Clone)]
pub struct ClusterClient {
    channel: Channel,
    login: Arc<Login>,
    /// Other members, which issue the token if the endpoint is a learner.
    login_channel: Option<Channel>,
    deadline: Option<Instant>,
    /// The time limit for each call if there is no deadline.
    call_timeout: Option<Duration>,
    requires_leader: bool,
}

#[derive(Debug)]
struct Login {
    user: Option<User>,
    /// The token was given, so there is no other one.
    has_fixed_token: bool,
    /// The metadata of all calls, once the user is authenticated.
    metadata: Mutex<Option<Metadata>>,
}

impl Login {
    /// Returns true if a call that failed with this error may succeed with a new token. Without a
    /// user and a token, the server takes the name from the TLS certificate.
    fn can_resolve(&self, error: &Error) -> bool {
        let Error::Status { message, .. } = error else { return false };
        match &self.user {
            Some(_) => error.needs_new_token(),
            None => !self.has_fixed_token && message == OLD_AUTH_REVISION,
        }
    }

    /// Lets the next call authenticate again.
    async fn forget_token(&self) {
        if !self.has_fixed_token {
            *self.metadata.lock().await = None;
        }
    }
}

impl ClusterClient {
    /// Creates a client with a user to authenticate as, or with a token. Fails if the token is not
    /// a valid header value.
    pub fn new(
        channel: Channel,
        user: Option<User>,
        token: Option<&str>,
    ) -> Result<ClusterClient, Error> {
        let metadata = token.map(metadata).transpose()?;
        let has_fixed_token = metadata.is_some();
        let login = Arc::new(Login { user, has_fixed_token, metadata: Mutex::new(metadata) });
        Ok(ClusterClient {
            channel,
            login,
            login_channel: None,
            deadline: None,
            call_timeout: None,
            requires_leader: false,
        })
    }

    /// Creates a client for a caller that makes one call at a time, and has its own retries. It
    /// stays with one endpoint until a call fails there, and fails at once if none is reachable. It
    /// repeats only calls that were not executed.
    pub fn pick_first(options: Options) -> Result<ClusterClient, Error> {
        Self::with_policy(options, Policy::PickFirst)
    }

    /// Like [`ClusterClient::pick_first`], but all calls fail once the first connection has ended.
    /// A check of the server's identity therefore stays valid for all later calls.
    pub fn with_one_connection(options: Options) -> Result<ClusterClient, Error> {
        Self::with_policy(options, Policy::OneConnection { is_used: false.into() })
    }

    fn with_policy(options: Options, policy: Policy) -> Result<ClusterClient, Error> {
        let channel = Channel::with_policy(options.for_channel(), None, policy)?;
        let client = ClusterClient::new(channel, options.user, None)?;
        Ok(client.with_call_timeout(Some(options.request_timeout)))
    }

    /// Authenticates if there is a user.
    pub async fn log_in(&self, time_limit: Duration) -> Result<(), Error> {
        let result = timeout(time_limit, self.metadata()).await.unwrap_or(Err(Error::Timeout));
        result.map(drop)
    }

    pub(crate) fn with_login_channel(self, channel: Channel) -> ClusterClient {
        ClusterClient { login_channel: Some(channel), ..self }
    }

    /// Returns a client whose calls fail at this time.
    pub fn with_deadline(self, deadline: Instant) -> ClusterClient {
        ClusterClient { deadline: Some(deadline), ..self }
    }

    /// Returns a client with a time limit for each call.
    pub fn with_call_timeout(self, call_timeout: Option<Duration>) -> ClusterClient {
        ClusterClient { call_timeout, ..self }
    }

    /// Returns a client whose calls are refused by a member without a leader.
    pub fn requiring_leader(self) -> ClusterClient {
        ClusterClient { requires_leader: true, ..self }
    }

    /// Returns a client with the same user, but with connections of its own.
    pub fn with_own_connections(&self) -> Result<ClusterClient, Error> {
        Ok(ClusterClient { channel: self.channel.with_own_connections()?, ..self.clone() })
    }

    /// Returns a client with the same user, which does not wait for a login of this one.
    pub fn with_own_login(&self) -> ClusterClient {
        if self.login.has_fixed_token {
            return self.clone();
        }
        let login = Login {
            user: self.login.user.clone(),
            has_fixed_token: false,
            metadata: Mutex::default(),
        };
        ClusterClient { login: Arc::new(login), ..self.clone() }
    }

    /// Ends the connections with their calls. New ones leave out frozen members.
    pub fn reconnect(&self) {
        self.channel.reconnect();
    }

    /// Reads one key with a linearizable read.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<RangeResponse, Error> {
        self.read(&RangeRequest { key: key.into(), ..RangeRequest::default() }).await
    }

    /// Returns whether authentication is enabled; `None` if the member is too old to tell.
    ///
    /// etcd 3.5 writes the call `AuthStatus` to the log, where it crashes members of etcd 3.4 at
    /// each start. So it is asked to log in a user without a name instead, which it always refuses.
    pub async fn is_auth_enabled(&self) -> Result<Option<bool>, Error> {
        let member = ClusterClient { channel: self.channel.with_one_connection()?, ..self.clone() };
        let version = match member.read(&StatusRequest {}).await {
            Err(Error::Status { code: Code::PermissionDenied, .. }) => return Ok(Some(true)),
            Err(error) if error.needs_new_token() => return Ok(Some(true)),
            status => status?.version,
        };
        match version.split('.').nth(1) {
            Some("2" | "3" | "4") => Ok(None),
            Some("5") => match member.read(&AuthenticateRequest::default()).await {
                Err(Error::Status { message, .. }) if message == Error::AUTH_NOT_ENABLED => {
                    Ok(Some(false))
                }
                Ok(_) | Err(Error::Status { code: Code::InvalidArgument, .. }) => Ok(Some(true)),
                Err(error) => Err(error),
            },
            _ => Ok(Some(member.read(&AuthStatusRequest {}).await?.enabled)),
        }
    }

    /// Makes a call that changes nothing, and repeats it if a connection breaks.
    pub async fn read<R: Rpc>(&self, request: &R) -> Result<R::Reply, Error> {
        let reply = self.call(R::PATH, request.encode_to_vec(), RetryPolicy::Repeatable).await?;
        R::Reply::decode(reply).map_err(Error::lost)
    }

    /// Makes a call that may change something. It is not repeated once it was sent.
    pub async fn write<R: Rpc>(&self, request: &R) -> Result<R::Reply, Error> {
        let reply = self.call(R::PATH, request.encode_to_vec(), RetryPolicy::NonRepeatable).await?;
        R::Reply::decode(reply).map_err(Error::lost)
    }

    /// Starts a call with several messages. Only its start is limited by the deadline.
    pub async fn stream<Request, Reply>(
        &self,
        method: Method<Request, Reply>,
    ) -> Result<Stream<Request, Reply>, Error> {
        self.connect_and_run(async {
            // The token of an earlier call may have expired, and a stream cannot be repeated.
            self.login.forget_token().await;
            let require_leader = self.requires_leader;
            let metadata = Metadata { require_leader, ..self.metadata().await? };
            let call = self.channel.stream(method.path, &metadata).await?;
            Ok(Stream { call, messages: PhantomData })
        })
        .await
    }

    /// Works on bytes and returns a box, so that it is compiled once and not for each caller.
    fn call(
        &self,
        path: &'static str,
        request: Vec<u8>,
        retry_policy: RetryPolicy,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, Error>> + Send + '_>> {
        Box::pin(self.connect_and_run(async move {
            let mut retries = 0;
            loop {
                let require_leader = self.requires_leader;
                let metadata = Metadata { require_leader, ..self.metadata().await? };
                match self.channel.unary(path, &metadata, &request, retry_policy).await {
                    Err(error) if retries < MAX_LOGIN_RETRIES && self.login.can_resolve(&error) => {
                        retries += 1;
                        self.login.forget_token().await;
                        sleep(LOGIN_RETRY_INTERVAL).await;
                    }
                    reply => return reply,
                }
            }
        }))
    }

    async fn connect_and_run<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if self.channel.connect_first().await? {
            // A restored etcd would wait for the log index in the old token.
            self.login.forget_token().await;
        }
        self.run(call).await
    }

    /// Runs a call within its time limit, and leaves an endpoint that has failed.
    pub(crate) async fn run<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let result = self.limit(call).await;
        if result.as_ref().is_err_and(Error::needs_new_connection) {
            self.channel.leave_endpoint();
        }
        result
    }

    /// Runs a future within the time limit of a call.
    pub async fn limit<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        match self.deadline.or_else(|| Instant::now().checked_add(self.call_timeout?)) {
            Some(deadline) => timeout_at(deadline, call).await.unwrap_or(Err(Error::Timeout)),
            None => call.await,
        }
    }

    /// Returns the metadata of a call. Authenticates first if there is a user.
    async fn metadata(&self) -> Result<Metadata, Error> {
        let mut known = self.login.metadata.lock().await;
        if let Some(metadata) = &*known {
            return Ok(metadata.clone());
        }
        let token = match &self.login.user {
            Some(user) => self.authenticate(user).await?,
            None => String::new(),
        };
        let metadata = metadata(&token)?;
        *known = Some(metadata.clone());
        Ok(metadata)
    }

    /// Returns a token, or an empty text if authentication is disabled.
    async fn authenticate(&self, user: &User) -> Result<String, Error> {
        let User { name, password } = user.clone();
        let request = AuthenticateRequest { name, password }.encode_to_vec();
        let (path, metadata) = (AuthenticateRequest::PATH, Metadata::default());
        let mut reply =
            self.channel.unary(path, &metadata, &request, RetryPolicy::Repeatable).await;
        if let Some(others) = &self.login_channel
            && reply.as_ref().is_err_and(Error::is_from_learner)
        {
            reply = others.unary(path, &metadata, &request, RetryPolicy::Repeatable).await;
        }
        match reply {
            Ok(reply) => {
                AuthenticateResponse::decode(reply).map(|reply| reply.token).map_err(Error::lost)
            }
            Err(Error::Status { message, .. }) if message == Error::AUTH_NOT_ENABLED => {
                Ok(String::new())
            }
            // Callers must not take this for a refusal of their request.
            Err(error @ Error::Status { .. }) if !error.needs_new_connection() => {
                Err(Error::Authentication(Box::new(error)))
            }
            Err(error) => Err(error),
        }
    }
}

/// Returns the metadata with a token; without one if it is empty.
fn metadata(token: &str) -> Result<Metadata, Error> {
    let token = match token.is_empty() {
        true => None,
        false => Some(token.parse().map_err(|_| Error::Lost("invalid token".to_owned()))?),
    };
    Ok(Metadata { token, ..Metadata::default() })
}

/// A call with several messages. Dropping it cancels the call.
#[derive(Debug)]
pub struct Stream<Request, Reply> {
    call: Call,
    messages: PhantomData<fn(Request) -> Reply>,
}

impl<Request: Message, Reply: Message + Default> Stream<Request, Reply> {
    /// Sends a message.
    pub fn send(&mut self, message: &Request) -> Result<(), Error> {
        self.call.send_bytes(&message.encode_to_vec(), false)
    }

    /// Sends the last message.
    pub fn send_last(&mut self, message: &Request) -> Result<(), Error> {
        self.call.send_bytes(&message.encode_to_vec(), true)
    }

    /// Receives the next message; `None` at the end. Dropping the future loses no message.
    pub async fn next(&mut self) -> Result<Option<Reply>, Error> {
        match self.call.next_bytes().await? {
            Some(message) => Reply::decode(message).map(Some).map_err(Error::lost),
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Mutex;

    use super::{Login, OLD_AUTH_REVISION};
    use crate::{Error, User};

    const TOKEN_ERRORS: [&str; 4] = [
        OLD_AUTH_REVISION,
        "auth: invalid auth token",
        "etcdserver: invalid auth token",
        "etcdserver: user name is empty",
    ];

    #[test]
    fn calls_are_repeated_if_a_new_token_may_help() {
        let resolved = |user, has_fixed_token| {
            let login = Login { user, has_fixed_token, metadata: Mutex::default() };
            let permission_denied = "etcdserver: permission denied";
            let mut errors = [TOKEN_ERRORS.as_slice(), &[permission_denied]].concat();
            errors.retain(|&message| {
                login.can_resolve(&Error::Status {
                    code: pintle_proto::Code::InvalidArgument,
                    message: message.to_owned(),
                })
            });
            errors
        };
        let user = User { name: "alice".to_owned(), password: "secret".to_owned() };
        assert_eq!(resolved(Some(user), false), TOKEN_ERRORS);
        assert_eq!(resolved(None, false), [OLD_AUTH_REVISION]);
        assert!(resolved(None, true).is_empty());
    }
}
