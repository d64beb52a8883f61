use std::time::Duration;

use pintle_cli::Flags;
use pintle_client::{
    Channel, ChannelOptions, ClusterClient, Connector, DialOptions, User, split_endpoints,
};
use pintle_net::{ClientTls, Proxies, TlsInfo};
use pintle_print::{Decode, Format, Style};

use crate::{Context, Error, srv_endpoints};

/// The size limits of messages without `--max-request-bytes` and `--max-recv-bytes`.
pub(crate) const MAX_REQUEST_BYTES: usize = 2 << 20;
const MAX_RESPONSE_BYTES: usize = i32::MAX as usize;
/// The time limit for a connection with `--dial-timeout=0`, as in Go's gRPC library.
const DEFAULT_DIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings of clients and of the output, from flags and variables.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The endpoints.
    pub(crate) endpoints: Vec<String>,
    /// The options of the output.
    pub(crate) style: Style,
    options: ChannelOptions,
    /// The TLS files and names.
    tls_info: TlsInfo,
    user: Option<User>,
    /// A JWT, used instead of a user.
    token: Option<String>,
}

impl Settings {
    /// Reads the settings. Asks for the password if only a user is given.
    pub(crate) async fn read(context: &mut Context) -> Result<Settings, Error> {
        let mut endpoints = srv_endpoints::read(context).await?;
        let flags = context.flags();
        if endpoints.is_empty() {
            endpoints = split_endpoints(flags.list("endpoints"));
        }
        let (tls_info, by_default) = read_tls_info(context)?;
        let options = ChannelOptions {
            endpoints: endpoints.clone(),
            dial_timeout: dial_timeout(flags),
            keepalive_time: flags.duration("keepalive-time").to_std(),
            keepalive_timeout: flags.duration("keepalive-timeout").to_std(),
            permit_without_stream: false,
            tls: tls(&tls_info, by_default, &["h2"])?,
            max_send_bytes: max_request_bytes(flags),
            max_receive_bytes: size_limit(flags, "max-recv-bytes", MAX_RESPONSE_BYTES),
            problems: context.connection_problems.clone(),
        };
        let token = Some(flags.text("auth-jwt-token").to_owned()).filter(|it| !it.is_empty());
        let user = match token {
            Some(_) => None,
            None => {
                let flags = context.flags();
                let (user, password) = (flags.text("user"), flags.text("password"));
                let (user, password) = (user.to_owned(), password.to_owned());
                read_user(context, user, password, "Password: ").await?
            }
        };
        let style = read_style(context)?;
        Ok(Settings { endpoints, style, options, tls_info, user, token })
    }

    /// Returns the time limit for connecting and authenticating.
    pub(crate) fn dial_timeout(&self) -> Duration {
        self.options.dial_timeout
    }

    /// Sets the size of the largest response, for the clients that are created from now on.
    pub(crate) fn set_max_receive_bytes(&mut self, bytes: usize) {
        self.options.max_receive_bytes = bytes;
    }

    pub(crate) fn set_endpoints(&mut self, endpoints: &[String]) {
        self.endpoints = endpoints.to_vec();
        self.options.endpoints = endpoints.to_vec();
    }

    /// Creates a client for some endpoints.
    pub(crate) fn client(&self, endpoints: &[String]) -> Result<ClusterClient, Error> {
        let options = ChannelOptions { endpoints: endpoints.to_vec(), ..self.options.clone() };
        let channel =
            Channel::new(options).map_err(|error| Error::bad_connection(error.to_string()))?;
        ClusterClient::new(channel, self.user.clone(), self.token.as_deref())
            .map_err(|_| Error::failed("invalid token"))
    }

    /// Returns all that is needed to reach any member as the user.
    pub(crate) fn connector(&self) -> Result<Connector, Error> {
        Ok(Connector {
            options: self.options.clone(),
            http_tls: self.http_tls()?,
            user: self.user.clone(),
            token: self.token.clone(),
        })
    }

    /// Returns the user to authenticate as.
    pub(crate) fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    /// Returns the TLS options for HTTP/1.1.
    pub(crate) fn http_tls(&self) -> Result<DialOptions, Error> {
        tls(&self.tls_info, self.options.tls.by_default, &[])
    }
}

/// Returns the size of the largest request.
pub(crate) fn max_request_bytes(flags: &Flags) -> usize {
    size_limit(flags, "max-request-bytes", MAX_REQUEST_BYTES)
}

fn size_limit(flags: &Flags, name: &str, default: usize) -> usize {
    match usize::try_from(flags.int(name)) {
        Ok(0) | Err(_) => default,
        Ok(bytes) => bytes,
    }
}

/// Returns the time limit for connecting to an endpoint.
pub(crate) fn dial_timeout(flags: &Flags) -> Duration {
    match flags.duration("dial-timeout").to_std() {
        Duration::ZERO => DEFAULT_DIAL_TIMEOUT,
        dial_timeout => dial_timeout,
    }
}

/// Returns the options of the output.
fn read_style(context: &Context) -> Result<Style, Error> {
    let format = context.flags().text("write-out").parse::<Format>()?;
    let decode = context.flags().text("decode").parse::<Decode>()?;
    Ok(Style { format, hex: context.flags().bool("hex"), decode })
}

/// Returns the TLS files and names, and whether endpoints without a scheme use TLS.
fn read_tls_info(context: &Context) -> Result<(TlsInfo, bool), Error> {
    let flags = context.flags();
    for name in ["cert", "key", "cacert"] {
        if flags.is_given(name) && flags.path(name).is_empty() {
            return Err(Error::bad_arguments(format!("empty string is passed to --{name} option")));
        }
    }
    // Secure discovery trusts the domain, so the servers must have a certificate for it.
    let server_name = match flags.bool("insecure-discovery") {
        true => "",
        false => flags.text("discovery-srv"),
    };
    let info = TlsInfo {
        cert_file: flags.path("cert").to_owned(),
        key_file: flags.path("key").to_owned(),
        trusted_ca_file: flags.path("cacert").to_owned(),
        insecure_skip_verify: flags.bool("insecure-skip-tls-verify"),
        server_name: server_name.to_owned(),
        ..TlsInfo::default()
    };
    let by_default = !info.is_empty()
        || !info.trusted_ca_file.is_empty()
        || !info.server_name.is_empty()
        || info.insecure_skip_verify
        || !flags.bool("insecure-transport");
    Ok((info, by_default))
}

/// Returns TLS options for these protocols. Requests for HTTP/1.1 go to the ports of gRPC, so they
/// take the same way.
pub(crate) fn tls(
    info: &TlsInfo,
    by_default: bool,
    protocols: &[&str],
) -> Result<DialOptions, Error> {
    let client = ClientTls::new(info, protocols);
    let client = client.map_err(|error| Error::bad_arguments(error.to_string()))?;
    Ok(DialOptions {
        client: Some(client),
        by_default,
        proxies: Proxies::for_grpc(),
        remote_address: None,
    })
}

/// Returns the user of the flags `--user` and `--password`; none if the password is empty, as in
/// etcdctl. Asks for a password that is not given.
pub(crate) async fn read_user(
    context: &mut Context,
    user: String,
    password: String,
    prompt: &str,
) -> Result<Option<User>, Error> {
    if user.is_empty() {
        return Ok(None);
    }
    if !password.is_empty() {
        return Ok(Some(User { name: user, password }));
    }
    let (name, password) = match user.split_once(':') {
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => {
            let password = context.read_password(prompt).await?;
            (user, password)
        }
    };
    Ok(Some(User { name, password }).filter(|user| !user.password.is_empty()))
}
