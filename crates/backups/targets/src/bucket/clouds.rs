//! The clients of the three clouds. Without credentials, each would ask a metadata address.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use super::aws_profile;
use super::external_account::ExternalAccount;
use super::http_client::Connector;
use crate::Variables;
use crate::url::{AZURE_ACCOUNT, BucketUrl, Cloud, S3_ENDPOINT, parse_endpoint};

/// The variables that name files with credentials, which [`connect`] reads.
pub(crate) const CREDENTIAL_FILES: [&str; 2] = [AWS_FILE, GOOGLE_FILE];
const AWS_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const GOOGLE_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

/// The variables of one way to log in, each with its option. All of them must be set.
type Login<Key> = &'static [(&'static str, Key)];

const S3_LOGINS: [Login<AmazonS3ConfigKey>; 4] = {
    use AmazonS3ConfigKey as Key;
    [
        &[("AWS_ACCESS_KEY_ID", Key::AccessKeyId), ("AWS_SECRET_ACCESS_KEY", Key::SecretAccessKey)],
        &[
            ("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile),
            ("AWS_ROLE_ARN", Key::RoleArn),
        ],
        &[
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
        ],
        &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Key::ContainerCredentialsRelativeUri)],
    ]
};
/// The number of those that ask no link-local address.
const S3_EXPLICIT_LOGINS: usize = 2;

const AZURE_LOGINS: [Login<AzureConfigKey>; 6] = {
    use AzureConfigKey as Key;
    const CLIENT: (&str, Key) = ("AZURE_CLIENT_ID", Key::ClientId);
    const TENANT: (&str, Key) = ("AZURE_TENANT_ID", Key::AuthorityId);
    [
        &[("AZURE_STORAGE_KEY", Key::AccessKey)],
        &[("AZURE_STORAGE_ACCOUNT_KEY", Key::AccessKey)],
        &[("AZURE_STORAGE_SAS_TOKEN", Key::SasKey)],
        &[CLIENT, TENANT, ("AZURE_FEDERATED_TOKEN_FILE", Key::FederatedTokenFile)],
        &[CLIENT, TENANT, ("AZURE_CLIENT_SECRET", Key::ClientSecret)],
        &[CLIENT],
    ]
};
/// The last one only chooses an identity of the machine.
const AZURE_EXPLICIT_LOGINS: usize = 5;

/// The client of a cloud, which can also list a single page.
pub(crate) trait CloudStore: ObjectStore + PaginatedListStore {}

impl<Store: ObjectStore + PaginatedListStore> CloudStore for Store {}

/// Returns the client for a bucket. It sends nothing yet.
pub(crate) fn connect(
    url: &BucketUrl,
    variables: Variables<'_>,
) -> Result<Arc<dyn CloudStore>, String> {
    let bundle = || variables("AWS_CA_BUNDLE").filter(|_| url.cloud == Cloud::S3);
    let connector = Connector::new(url.cacert.clone().or_else(bundle).as_deref())?;
    match url.cloud {
        Cloud::S3 => connect_s3(url, variables, connector),
        Cloud::Azure => connect_azure(url, variables, connector),
        Cloud::Google => connect_google(url, variables, connector),
    }
}

fn connect_s3(
    url: &BucketUrl,
    variables: Variables<'_>,
    connector: Connector,
) -> Result<Arc<dyn CloudStore>, String> {
    let mut builder = AmazonS3Builder::new().with_bucket_name(&url.bucket).with_retry(retries());
    for (key, value) in s3_login(url, variables)? {
        builder = builder.with_config(key, value);
    }
    let first = |names: [&str; 2]| names.into_iter().find_map(variables);
    let parse = |endpoint: Option<String>| {
        endpoint.as_deref().map(parse_endpoint).transpose().map_err(|error| error.to_string())
    };
    let mut endpoint = parse(url.endpoint.clone().or_else(|| first(S3_ENDPOINT)))?;
    if url.is_virtual {
        endpoint = endpoint.map(|it| it.replacen("://", &format!("://{}.", url.bucket), 1));
    }
    for (key, value) in [
        (AmazonS3ConfigKey::Endpoint, endpoint),
        (AmazonS3ConfigKey::StsEndpoint, parse(variables("AWS_ENDPOINT_URL_STS"))?),
        (
            AmazonS3ConfigKey::Region,
            url.region.clone().or(first(["AWS_REGION", "AWS_DEFAULT_REGION"])),
        ),
    ] {
        builder = value.into_iter().fold(builder, |builder, value| builder.with_config(key, value));
    }
    if url.sends_checksums {
        // Buckets with object lock refuse uploads without a checksum.
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(key) = &url.kms_key {
        builder = builder.with_sse_kms_encryption(key);
    }
    let builder = builder
        .with_virtual_hosted_style_request(url.is_virtual)
        // Some stores have no `DeleteObjects`.
        .with_disable_bulk_delete(true)
        .with_http_connector(connector);
    Ok(Arc::new(builder.build().map_err(|error| error.to_string())?))
}

/// Returns the options of a login. As in the tools of AWS, keys or a web identity in variables come
/// before a file. A URL that asks for the identity of the machine ignores the file.
fn s3_login(
    url: &BucketUrl,
    variables: Variables<'_>,
) -> Result<Vec<(AmazonS3ConfigKey, String)>, String> {
    let is_set = |login: &Login<_>| login.iter().all(|(name, _)| variables(name).is_some());
    let has_variables = S3_LOGINS[..S3_EXPLICIT_LOGINS].iter().any(is_set);
    if let Some(file) = variables(AWS_FILE).filter(|_| !has_variables && !url.allows_instance) {
        let profile = variables("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        return aws_profile::read(&file, &profile).map_err(|it| format!("{AWS_FILE}: {it}"));
    }
    let mut login = find_login(url, variables, &S3_LOGINS, S3_EXPLICIT_LOGINS)?;
    login.extend(variables("AWS_SESSION_TOKEN").map(|token| (AmazonS3ConfigKey::Token, token)));
    Ok(login)
}

fn connect_azure(
    url: &BucketUrl,
    variables: Variables<'_>,
    connector: Connector,
) -> Result<Arc<dyn CloudStore>, String> {
    let account = AZURE_ACCOUNT.into_iter().find_map(variables);
    let account = account.ok_or("there is no account: set AZURE_STORAGE_ACCOUNT")?;
    let builder = MicrosoftAzureBuilder::new().with_container_name(&url.bucket);
    let mut builder = builder.with_account(account).with_retry(retries());
    for (key, value) in find_login(url, variables, &AZURE_LOGINS, AZURE_EXPLICIT_LOGINS)? {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = &url.endpoint {
        builder = builder.with_endpoint(endpoint.clone());
    }
    if let Some(host) = variables("AZURE_AUTHORITY_HOST") {
        // The tools of Azure also take a host without a scheme.
        let host = if host.contains("://") { host } else { format!("https://{host}") };
        let host = parse_endpoint(&host).map_err(|it| format!("AZURE_AUTHORITY_HOST: {it}"))?;
        builder = builder.with_authority_host(host);
    }
    // The library's error may quote a malformed key.
    let built = builder.with_http_connector(connector).build();
    Ok(Arc::new(built.map_err(|_| "the account, key or token in AZURE_STORAGE_* is malformed")?))
}

fn connect_google(
    url: &BucketUrl,
    variables: Variables<'_>,
    connector: Connector,
) -> Result<Arc<dyn CloudStore>, String> {
    let failed = |error: &dyn std::fmt::Display| format!("{GOOGLE_FILE}: {error}");
    let mut builder = GoogleCloudStorageBuilder::new().with_bucket_name(&url.bucket);
    match variables(GOOGLE_FILE) {
        Some(file) => {
            builder = match ExternalAccount::read(&file, &connector).map_err(|it| failed(&it))? {
                Some(account) => builder.with_credentials(Arc::new(account)),
                None => builder.with_application_credentials(file),
            };
        }
        None if url.allows_instance => {}
        None => return Err(no_credentials(GOOGLE_FILE)),
    }
    if let Some(endpoint) = &url.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    // Requests for batches belong to another API, and their parts are not retried.
    let builder = builder.with_disable_bulk_delete(true);
    let built = builder.with_retry(retries()).with_http_connector(connector).build();
    Ok(Arc::new(built.map_err(|error| failed(&error))?))
}

/// Returns the options of the first login whose variables are all set. Only the first `explicit`
/// ones count, unless the URL allows the credentials of the machine.
fn find_login<Key: Copy>(
    url: &BucketUrl,
    variables: Variables<'_>,
    logins: &[Login<Key>],
    explicit: usize,
) -> Result<Vec<(Key, String)>, String> {
    let allowed = if url.allows_instance { logins } else { &logins[..explicit] };
    let options = |login: &Login<Key>| {
        login.iter().map(|(name, key)| Some((*key, variables(name)?))).collect::<Option<Vec<_>>>()
    };
    allowed.iter().find_map(options).or(url.allows_instance.then(Vec::new)).ok_or_else(|| {
        no_credentials(&logins[0].iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" and "))
    })
}

fn no_credentials(variables: &str) -> String {
    format!(
        "there are no credentials: set {variables}, or add ?credentials=instance to use those of \
         the machine"
    )
}

/// A shipper repeats its uploads itself, and should report an outage soon.
fn retries() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: 5, retry_timeout: Duration::from_secs(10) }
}

#[cfg(test)]
mod tests {
    use crate::TargetUrl;
    use crate::bucket::current_client::CurrentClient;

    /// Builds a client, which opens no socket.
    fn check(url: &str, variables: &[(&str, &str)]) -> Result<(), String> {
        let Ok(TargetUrl::Bucket(url)) = TargetUrl::parse(url) else { panic!("{url}") };
        let find = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        CurrentClient::new(&url, &find).map(drop)
    }

    #[test]
    fn no_client_is_built_that_would_ask_a_metadata_address() {
        let account = ("AZURE_STORAGE_ACCOUNT", "test");
        for (url, variables) in [
            ("s3://b", &[][..]),
            ("s3://b", &[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", " \n")]),
            ("s3://b", &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/path")]),
            ("az://b", &[account]),
            ("az://b", &[account, ("AZURE_CLIENT_ID", "id"), ("AZURE_TENANT_ID", "id")]),
            ("gs://b", &[]),
        ] {
            assert!(check(url, variables).unwrap_err().starts_with("there are no credentials"));
        }
        let missing = check("gs://b", &[("GOOGLE_APPLICATION_CREDENTIALS", "/nowhere")]);
        assert!(missing.unwrap_err().starts_with("GOOGLE_APPLICATION_CREDENTIALS: "));
    }

    #[test]
    fn credentials_come_from_the_usual_variables() {
        check("s3://b", &[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "key\n")])
            .unwrap();
        let azure =
            |key| check("az://b", &[("AZURE_STORAGE_ACCOUNT", "a"), ("AZURE_STORAGE_KEY", key)]);
        azure("a2V5").unwrap();
        assert!(!azure("secret!").unwrap_err().contains("secret"));
    }
}
