//! Google's credentials of the type `external_account` (workload identity federation): a token in a
//! file is exchanged for one of Google, and that optionally for one of a service account.

use std::sync::Arc;
use std::time::Duration;

use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::gcp::GcpCredential;
use object_store::{CredentialProvider, Error};
use pintle_goformat::FileText;
use pintle_urltext::percent_encode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::http_client::Connector;

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
/// The lifetime of a token of a service account, and of one that comes without any.
const LIFETIME_SECONDS: u64 = 3600;

#[derive(Debug, Deserialize)]
struct Settings {
    audience: String,
    subject_token_type: String,
    token_url: String,
    service_account_impersonation_url: Option<String>,
    credential_source: Source,
}

#[derive(Debug, Deserialize)]
struct Source {
    file: Option<String>,
    /// Has `subject_token_field_name` if the file is JSON.
    #[serde(default)]
    format: Value,
}

pub(crate) struct ExternalAccount {
    settings: Settings,
    token_file: String,
    client: HttpClient,
    /// The last token, and the time at which it is replaced.
    cached: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

impl ExternalAccount {
    /// Returns `None` if the file has credentials of another type.
    pub(crate) fn read(path: &str, connector: &Connector) -> Result<Option<Self>, String> {
        let json = parse_json(&read_text(path)?).filter(|it| it["type"] == "external_account");
        let Some(json) = json else { return Ok(None) };
        let settings = Settings::deserialize(json).map_err(|error| error.to_string())?;
        // The other sources are programs and metadata addresses.
        let token_file = settings.credential_source.file.clone();
        let token_file = token_file.ok_or("its credential_source must have a file")?;
        let client = HttpClient::new(connector.clone());
        Ok(Some(Self { settings, token_file, client, cached: Mutex::default() }))
    }

    /// Returns a new token, and its lifetime in seconds.
    async fn fetch_token(&self) -> Result<(String, u64), String> {
        let settings = &self.settings;
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
            ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
            ("scope", SCOPE),
            ("audience", &settings.audience),
            ("subject_token_type", &settings.subject_token_type),
            ("subject_token", &self.read_own_token()?),
        ]
        .map(|(name, value)| {
            format!("{name}={}", percent_encode(value, |byte| byte.is_ascii_alphanumeric()))
        });
        let request = Request::post(&settings.token_url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let (token, reply) = self.post(request, form.join("&"), "access_token").await?;
        let Some(url) = &settings.service_account_impersonation_url else {
            return Ok((token, reply["expires_in"].as_u64().unwrap_or(LIFETIME_SECONDS)));
        };
        let request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(AUTHORIZATION, format!("Bearer {token}"));
        let body = json!({ "scope": [SCOPE], "lifetime": format!("{LIFETIME_SECONDS}s") });
        Ok((self.post(request, body.to_string(), "accessToken").await?.0, LIFETIME_SECONDS))
    }

    /// Reads the token file anew, because its issuer replaces it before it expires.
    fn read_own_token(&self) -> Result<String, String> {
        let text = read_text(&self.token_file)?;
        let field = self.settings.credential_source.format["subject_token_field_name"].as_str();
        let Some(field) = field else { return Ok(text) };
        let token = parse_json(&text).and_then(|json| Some(json[field].as_str()?.to_owned()));
        token.ok_or_else(|| format!("{} has no field {field:?}", self.token_file))
    }

    /// Returns the token in a field of the reply, and the whole reply.
    async fn post(
        &self,
        request: http::request::Builder,
        body: String,
        field: &str,
    ) -> Result<(String, Value), String> {
        let request = request.body(HttpRequestBody::from(body)).map_err(|it| it.to_string())?;
        let url = request.uri().to_string();
        let failed = |problem: &dyn std::fmt::Display| format!("no token from {url}: {problem}");
        let response = self.client.execute(request).await.map_err(|it| failed(&it))?;
        let status = response.status();
        let bytes = response.into_body().bytes().await.map_err(|it| failed(&it))?;
        let reply = serde_json::from_slice::<Value>(&bytes).unwrap_or_default();
        let reason = reply["error_description"].as_str().or(reply["error"]["message"].as_str());
        match reply[field].as_str().filter(|_| status.is_success()) {
            Some(token) => Ok((token.to_owned(), reply)),
            None => Err(failed(&format!("{status} {}", reason.unwrap_or_default()))),
        }
    }
}

#[async_trait::async_trait]
impl CredentialProvider for ExternalAccount {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> Result<Arc<GcpCredential>, Error> {
        let mut cached = self.cached.lock().await;
        if let Some((credential, _)) = cached.as_ref().filter(|(_, end)| Instant::now() < *end) {
            return Ok(Arc::clone(credential));
        }
        let fetched = self.fetch_token().await;
        let (bearer, seconds) =
            fetched.map_err(|problem| Error::Generic { store: "GCS", source: problem.into() })?;
        let end = Instant::now() + Duration::from_secs(seconds.min(LIFETIME_SECONDS)) / 2;
        Ok(Arc::clone(&cached.insert((Arc::new(GcpCredential { bearer }), end)).0))
    }
}

impl std::fmt::Debug for ExternalAccount {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("ExternalAccount")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

/// Returns the text of a file, without the spaces around it.
fn read_text(path: &str) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|it| format!("cannot read {path}: {it}"))?;
    let file = FileText::decode(&bytes);
    Ok(file.valid().map_err(|it| format!("cannot read {path}: {it}"))?.trim().to_owned())
}

fn parse_json(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok()
}
