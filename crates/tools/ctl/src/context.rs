use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::io::Write as _;
use std::time::Duration;

use pintle_cli::Flags;
use pintle_cli::program::Arguments;
use pintle_client::{ClusterClient, Connector, DialOptions, User};
use pintle_print::{Printable, Style};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _};
use tokio::time::Instant;

use crate::input::{max_text_bytes, too_large, without_byte_order_mark};
use crate::settings::{self, Settings};
use crate::streams::HiddenInput;
use crate::{Error, Streams, context_check, contexts, environment};

/// The exit code after SIGINT.
const INTERRUPTED: u8 = 130;
/// The default limit of a response with many keys. It is above the 10 MiB that etcd recommends as
/// the largest request, so that a single key fits.
const MAX_BULK_RESPONSE_BYTES: usize = 12 << 20;

/// All that a command needs: its arguments, clients, and standard input and output.
#[derive(Debug)]
pub(crate) struct Context {
    arguments: Arguments,
    variables: Vec<(OsString, OsString)>,
    streams: Streams,
    /// The settings of clients, from the first use of one on.
    settings: Option<Settings>,
    /// Whether the variables and the stored context have set their flags.
    has_all_flags: bool,
    /// The stored context that has set flags.
    stored_context: Option<contexts::AppliedContext>,
    /// `--max-request-bytes`, or its default until all flags are set.
    max_request_bytes: usize,
    /// The start of a line of standard input, if reading it was interrupted.
    partial_line: Vec<u8>,
    line_number: usize,
    /// Whether the command runs under the name `pintle`, and not as etcdctl.
    pub(crate) is_pintle: bool,
    pub(crate) connection_problems: pintle_client::ConnectionProblems,
}

impl Context {
    pub(crate) fn new(
        arguments: Arguments,
        variables: Vec<(OsString, OsString)>,
        streams: Streams,
    ) -> Context {
        Context {
            arguments,
            variables,
            streams,
            settings: None,
            has_all_flags: false,
            stored_context: None,
            max_request_bytes: settings::MAX_REQUEST_BYTES,
            partial_line: Vec::new(),
            line_number: 0,
            is_pintle: false,
            connection_problems: pintle_client::ConnectionProblems::default(),
        }
    }

    /// Returns the command's arguments and flags.
    pub(crate) fn arguments(&self) -> &Arguments {
        &self.arguments
    }

    /// Returns the command's flags, and the global ones.
    pub(crate) fn flags(&self) -> &Flags {
        &self.arguments.flags
    }

    /// Returns an environment variable, unless it is empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&OsStr> {
        let (_, value) = self.variables.iter().find(|(variable, _)| variable == name)?;
        Some(value.as_os_str()).filter(|value| !value.is_empty())
    }

    /// Returns all environment variables.
    pub(crate) fn variables(&self) -> &[(OsString, OsString)] {
        &self.variables
    }

    /// Returns a client for all endpoints. Its calls fail `--command-timeout` from now.
    pub(crate) async fn client(&mut self) -> Result<ClusterClient, Error> {
        let client = self.client_without_timeout().await?;
        Ok(client.with_deadline(self.deadline()))
    }

    /// Returns a client for all endpoints. Each call fails after [`Context::given_timeout`], so
    /// the time for reading input does not count.
    pub(crate) async fn client_with_given_timeout(&mut self) -> Result<ClusterClient, Error> {
        let client = self.client_without_timeout().await?;
        Ok(client.with_call_timeout(self.given_timeout()))
    }

    /// Returns a client for all endpoints. Each call fails after `--command-timeout`.
    pub(crate) async fn client_with_call_timeout(&mut self) -> Result<ClusterClient, Error> {
        let client = self.client_without_timeout().await?;
        Ok(client.with_call_timeout(Some(self.flags().duration("command-timeout").to_std())))
    }

    /// Returns a client that moves many keys in little memory, and the size of its largest request.
    pub(crate) async fn client_for_bulk(&mut self) -> Result<(ClusterClient, usize), Error> {
        self.settings().await?;
        if !self.flags().is_given("max-recv-bytes")
            && let Some(settings) = &mut self.settings
        {
            settings.set_max_receive_bytes(MAX_BULK_RESPONSE_BYTES);
        }
        Ok((self.client_with_call_timeout().await?, self.max_request_bytes))
    }

    /// Returns a client for all endpoints, whose calls take any time.
    pub(crate) async fn client_without_timeout(&mut self) -> Result<ClusterClient, Error> {
        let settings = self.settings().await?;
        let client = settings.client(&settings.endpoints)?;
        client.log_in(settings.dial_timeout()).await.map_err(Error::login_failed)?;
        Ok(client)
    }

    /// Returns a client for one endpoint. Its calls fail `--command-timeout` from now.
    pub(crate) async fn client_for(&mut self, endpoint: &str) -> Result<ClusterClient, Error> {
        let settings = self.settings().await?;
        let client = settings.client(&[endpoint.to_owned()])?;
        client.log_in(settings.dial_timeout()).await.map_err(Error::login_failed)?;
        Ok(client.with_deadline(self.deadline()))
    }

    /// Returns a client for one endpoint, which is not authenticated yet, and the time limit for
    /// that.
    pub(crate) async fn new_client_for(
        &mut self,
        endpoint: &str,
    ) -> Result<(ClusterClient, Duration), Error> {
        let settings = self.settings().await?;
        Ok((settings.client(&[endpoint.to_owned()])?, settings.dial_timeout()))
    }

    /// Returns all that is needed to reach any member as the user.
    pub(crate) async fn connector(&mut self) -> Result<Connector, Error> {
        self.endpoints().await?;
        self.settings().await?.connector()
    }

    /// Returns the TLS options for HTTP/1.1.
    pub(crate) async fn http_tls(&mut self) -> Result<DialOptions, Error> {
        self.settings().await?.http_tls()
    }

    /// Returns the user to authenticate as.
    pub(crate) async fn user(&mut self) -> Result<Option<User>, Error> {
        Ok(self.settings().await?.user().cloned())
    }

    /// Returns the endpoints from the flags; at least one.
    pub(crate) async fn endpoints(&mut self) -> Result<Vec<String>, Error> {
        match self.settings().await?.endpoints.as_slice() {
            [] => Err(Error::bad_connection(pintle_client::Error::no_endpoints().to_string())),
            endpoints => Ok(endpoints.to_vec()),
        }
    }

    /// Replaces the endpoints, for a command that finds them itself. The user stays, so that the
    /// password is read only once.
    pub(crate) async fn set_endpoints(&mut self, endpoints: &[String]) -> Result<(), Error> {
        self.settings().await?;
        self.settings.as_mut().expect("they were just read").set_endpoints(endpoints);
        Ok(())
    }

    /// Returns the time `--command-timeout` from now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.flags().duration("command-timeout").to_std()
    }

    /// Returns `--command-timeout` if it was given and is not 0. This is the limit of commands that
    /// have none in etcdctl: scripts rely on them to wait for a cluster that is starting.
    pub(crate) fn given_timeout(&self) -> Option<Duration> {
        let limit = self.flags().duration("command-timeout").to_std();
        (self.flags().is_given("command-timeout") && !limit.is_zero()).then_some(limit)
    }

    /// Returns the size of the largest request. It does not ask for a password, so standard input
    /// stays unread.
    pub(crate) fn max_request_bytes(&mut self) -> Result<usize, Error> {
        self.complete_flags()?;
        Ok(self.max_request_bytes)
    }

    /// Sets the flags that were not given from the variables and the stored context, once.
    fn complete_flags(&mut self) -> Result<(), Error> {
        if self.has_all_flags {
            return Ok(());
        }
        for problem in environment::apply(&self.variables, &mut self.arguments.flags)? {
            self.write_error_line(problem)?;
        }
        let mut flags = self.flags().clone();
        self.stored_context = contexts::apply(self, &mut flags)?;
        self.max_request_bytes = settings::max_request_bytes(&flags);
        self.arguments.flags = flags;
        self.has_all_flags = true;
        Ok(())
    }

    /// Returns the settings for clients and output. The first call reads the variables, which may
    /// set flags.
    async fn settings(&mut self) -> Result<&Settings, Error> {
        if self.settings.is_none() {
            self.complete_flags()?;
            if self.flags().bool("debug") {
                self.write_error_line(environment::format_flags(self.flags()))?;
            }
            let settings = Settings::read(self).await;
            let settings = settings.map_err(|error| match &self.stored_context {
                Some(it) => Error::with_code(error.code, format!("{} ({})", error.text, it.source)),
                None => error,
            })?;
            if let Some(applied) = self.stored_context.clone() {
                context_check::check_variables(self, &applied, &settings).await?;
            }
            return Ok(self.settings.insert(settings));
        }
        self.settings.as_ref().ok_or_else(|| Error::failed("there are no settings"))
    }

    /// Returns the settings, if the command has read them.
    pub(crate) fn settings_in_use(&self) -> Option<&Settings> {
        self.settings.as_ref()
    }

    /// Returns the name of the stored context from which the settings in use come.
    pub(crate) fn context_name(&self) -> Option<&str> {
        self.stored_context.as_ref().map(|applied| applied.name.as_str())
    }

    /// Returns what to check if an endpoint cannot be reached.
    pub(crate) fn address_source(&self) -> &str {
        self.stored_context.as_ref().map_or("--endpoints and the TLS flags", |it| &it.source)
    }

    /// Returns the options of the output.
    pub(crate) async fn style(&mut self) -> Result<Style, Error> {
        Ok(self.settings().await?.style)
    }

    /// Prints a reply in the format of `--write-out`.
    pub(crate) async fn print(&mut self, reply: &impl Printable) -> Result<(), Error> {
        let text = self.style().await?.print(reply)?;
        self.write(&text)
    }

    /// Returns standard input, output and error.
    pub(crate) fn streams(&mut self) -> &mut Streams {
        &mut self.streams
    }

    /// Writes bytes to standard output.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        Ok(self.streams.output.write_all(bytes)?)
    }

    /// Writes a line to standard output.
    pub(crate) fn write_line(&mut self, line: impl Display) -> Result<(), Error> {
        Ok(writeln!(self.streams.output, "{line}")?)
    }

    /// Writes a line to standard error.
    pub(crate) fn write_error_line(&mut self, line: impl Display) -> Result<(), Error> {
        Ok(writeln!(self.streams.errors, "{line}")?)
    }

    /// Flushes standard output.
    pub(crate) fn flush(&mut self) -> Result<(), Error> {
        Ok(self.streams.output.flush()?)
    }

    /// Reads a line of standard input, with its line break. The last line has none if it is
    /// incomplete, and is empty after the end of the input. Dropping the future loses no input.
    /// Fails as soon as the line is too long for any request.
    pub(crate) async fn read_line(&mut self) -> Result<Vec<u8>, Error> {
        let limit = max_text_bytes(self.max_request_bytes);
        let room = limit.saturating_add(1).saturating_sub(self.partial_line.len());
        let mut input = (&mut self.streams.input).take(room as u64);
        input.read_until(b'\n', &mut self.partial_line).await?;
        self.line_number += 1;
        if self.partial_line.len() > limit {
            return Err(too_large(&self.at_line("the line"), self.max_request_bytes));
        }
        without_byte_order_mark(&std::mem::take(&mut self.partial_line))
            .ok_or_else(|| Error::invalid_input(self.at_line("this is UTF-16; save it as UTF-8")))
    }

    /// Returns a message about the line of standard input that was read last.
    pub(crate) fn at_line(&self, problem: &str) -> String {
        format!("standard input, line {}: {problem}", self.line_number)
    }

    /// Reads all of standard input. Returns `None` as soon as it has more than `max_bytes`.
    pub(crate) async fn read_to_end(&mut self, max_bytes: usize) -> Result<Option<Vec<u8>>, Error> {
        let mut input = Vec::new();
        let room = (max_bytes as u64).saturating_add(1);
        (&mut self.streams.input).take(room).read_to_end(&mut input).await?;
        Ok(Some(input).filter(|input| input.len() <= max_bytes))
    }

    /// Asks for a password, which the terminal does not show.
    pub(crate) async fn read_password(&mut self, prompt: &str) -> Result<String, Error> {
        let line = self.read_hidden_line(prompt).await?;
        Ok(String::from_utf8_lossy(&line).trim().to_owned())
    }

    /// Prints a prompt, and reads a line that the terminal does not show.
    pub(crate) async fn read_hidden_line(&mut self, prompt: &str) -> Result<Vec<u8>, Error> {
        self.write(prompt.as_bytes())?;
        self.flush()?;
        let hidden = HiddenInput::new();
        let line = tokio::select! {
            line = self.read_line() => line?,
            // The terminal must show input again, so the signal must not end the process.
            _ = tokio::signal::ctrl_c() => return Err(Error::with_code(INTERRUPTED, "interrupted")),
        };
        drop(hidden);
        self.write(b"\n")?;
        Ok(line)
    }
}
