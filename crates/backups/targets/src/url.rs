//! The URLs of `--backup-url`. None has a secret, and no error repeats a part that may be one.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use pintle_urltext::{percent_encode, unescape_valid};

use crate::Variables;

/// The variables that choose a server. The first one that is set counts.
pub(crate) const S3_ENDPOINT: [&str; 2] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
pub(crate) const AZURE_ACCOUNT: [&str; 2] = ["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"];

const FORMS: &str = "file:///DIR, s3://BUCKET/PATH, az://CONTAINER/PATH or gs://BUCKET/PATH";

/// The reason why a text is no URL of a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("it is none of {FORMS}")]
    NoScheme,
    #[error("its scheme is unknown: use {FORMS}")]
    UnknownScheme,
    #[error("file:// takes an absolute path alone, as in file:///var/backups")]
    NoAbsolutePath,
    #[error(
        "it must begin with the name of a bucket. Credentials belong in variables, and the address \
         of a server in ?endpoint=https://HOST:PORT"
    )]
    NoBucket,
    #[error(
        "its parameters can be endpoint=URL, cacert=FILE, credentials=instance and, for s3, \
         region=NAME, addressing=virtual, checksums=false and kms-key=ID"
    )]
    UnknownParameter,
    #[error("the endpoint must be https://HOST:PORT or http://HOST:PORT")]
    InvalidEndpoint,
}

/// The address of a target. It is displayed without its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetUrl {
    Directory(PathBuf),
    Bucket(BucketUrl),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Azure,
    Google,
}

/// A directory in a bucket, and the way to reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketUrl {
    pub(crate) cloud: Cloud,
    pub(crate) bucket: String,
    /// Without slashes at its ends.
    pub(crate) path: String,
    pub(crate) endpoint: Option<String>,
    pub(crate) region: Option<String>,
    pub(crate) cacert: Option<String>,
    /// Whether the machine's metadata address may be asked for credentials.
    pub(crate) allows_instance: bool,
    /// Whether the bucket of S3 is in the host name, and not in the path.
    pub(crate) is_virtual: bool,
    /// Whether uploads to S3 have the header `x-amz-checksum-sha256`.
    pub(crate) sends_checksums: bool,
    /// The key with which S3 encrypts the objects.
    pub(crate) kms_key: Option<String>,
}

impl TargetUrl {
    /// Parses a URL. An absolute path stands for `file://` and that path.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        if text.starts_with('/') {
            return Ok(Self::Directory(text.into()));
        }
        let (scheme, rest) = text.split_once("://").ok_or(UrlError::NoScheme)?;
        if scheme.eq_ignore_ascii_case("file") {
            if !rest.starts_with('/') || rest.contains('?') {
                return Err(UrlError::NoAbsolutePath);
            }
            return Ok(Self::Directory(OsString::from_vec(unescape_valid(rest)).into()));
        }
        let mut clouds = [Cloud::S3, Cloud::Azure, Cloud::Google].into_iter();
        let cloud = clouds.find(|cloud| scheme.eq_ignore_ascii_case(cloud.scheme()));
        let cloud = cloud.ok_or(UrlError::UnknownScheme)?;
        BucketUrl::parse(cloud, rest).map(Self::Bucket)
    }

    /// Returns whether one member ships to it for all.
    pub fn is_bucket(&self) -> bool {
        matches!(self, Self::Bucket(_))
    }

    /// Returns the URL as [`TargetUrl::parse`] reads it.
    pub fn with_parameters(&self) -> String {
        let encode =
            |text: &str| percent_encode(text, |it| it.is_ascii_alphanumeric() || it == b'/');
        let url = match self {
            Self::Directory(path) => return format!("file://{}", encode(&path.to_string_lossy())),
            Self::Bucket(url) => url,
        };
        let mut text = format!("{}://{}/{}?", url.cloud.scheme(), url.bucket, encode(&url.path));
        for (name, value) in [
            ("endpoint", url.endpoint.as_deref()),
            ("region", url.region.as_deref()),
            ("cacert", url.cacert.as_deref()),
            ("credentials", url.allows_instance.then_some("instance")),
            ("addressing", url.is_virtual.then_some("virtual")),
            ("checksums", (!url.sends_checksums).then_some("false")),
            ("kms-key", url.kms_key.as_deref()),
        ] {
            text.extend(value.map(|value| format!("{name}={}&", encode(value))));
        }
        text
    }

    /// Returns the names of the rights to write, list, read and delete objects there.
    pub fn needed_rights(&self) -> [String; 4] {
        let (start, ends) = match self {
            Self::Directory(_) => ("this user the right to ", ["write", "read", "read", "write"]),
            Self::Bucket(url) => match url.cloud {
                Cloud::S3 => ("s3:", ["PutObject", "ListBucket", "GetObject", "DeleteObject"]),
                // Deletions are sent as a batch, which needs a right for the container.
                Cloud::Azure => (
                    "Microsoft.Storage/storageAccounts/blobServices/containers/",
                    [
                        "blobs/write",
                        "blobs/read",
                        "blobs/read",
                        "blobs/delete and Microsoft.Storage/storageAccounts/blobServices/\
                         containers/write, as the role Storage Blob Data Contributor does",
                    ],
                ),
                Cloud::Google => ("storage.objects.", ["create", "list", "get", "delete"]),
            },
        };
        ends.map(|end| format!("{start}{end}"))
    }

    /// Returns a text that is equal for all URLs of the same place.
    pub fn place(&self) -> String {
        match self {
            Self::Bucket(BucketUrl { endpoint: Some(endpoint), .. }) => {
                format!("{self} {endpoint}")
            }
            _ => self.to_string(),
        }
    }

    /// Like [`TargetUrl::place`], but with the server or account that the variables choose.
    pub fn place_with(&self, variables: Variables<'_>) -> String {
        let names: &[&str] = match self {
            Self::Bucket(BucketUrl { cloud: Cloud::S3, endpoint: None, .. }) => &S3_ENDPOINT,
            Self::Bucket(BucketUrl { cloud: Cloud::Azure, endpoint: None, .. }) => &AZURE_ACCOUNT,
            _ => &[],
        };
        match names.iter().copied().find_map(variables) {
            Some(server) => format!("{self} {}", server.trim_end_matches('/')),
            None => self.place(),
        }
    }
}

impl Cloud {
    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Azure => "az",
            Self::Google => "gs",
        }
    }
}

impl BucketUrl {
    fn parse(cloud: Cloud, text: &str) -> Result<Self, UrlError> {
        let (place, query) = text.split_once('?').unwrap_or((text, ""));
        let (bucket, path) = place.split_once('/').unwrap_or((place, ""));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if bucket.is_empty() || !bucket.bytes().all(is_plain) {
            return Err(UrlError::NoBucket);
        }
        let decode = |text: &str| String::from_utf8_lossy(&unescape_valid(text)).into_owned();
        let (bucket, path) = (bucket.to_owned(), decode(path).trim_matches('/').to_owned());
        let mut url = Self {
            cloud,
            bucket,
            path,
            endpoint: None,
            region: None,
            cacert: None,
            allows_instance: false,
            is_virtual: false,
            sends_checksums: true,
            kms_key: None,
        };
        let is_s3 = cloud == Cloud::S3;
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let pair = pair.split_once('=').map(|(name, value)| (name, decode(value)));
            match pair.as_ref().map(|(name, value)| (*name, value.as_str())) {
                Some(("endpoint", value)) => url.endpoint = Some(parse_endpoint(value)?),
                Some(("cacert", value)) => url.cacert = Some(value.to_owned()),
                Some(("credentials", "instance")) => url.allows_instance = true,
                Some(("region", value)) if is_s3 => url.region = Some(value.to_owned()),
                Some(("addressing", value @ ("virtual" | "path"))) if is_s3 => {
                    url.is_virtual = value == "virtual";
                }
                Some(("checksums", value @ ("true" | "false"))) if is_s3 => {
                    url.sends_checksums = value == "true";
                }
                Some(("kms-key", value)) if is_s3 && !value.is_empty() => {
                    url.kms_key = Some(value.to_owned());
                }
                _ => {
                    return Err(UrlError::UnknownParameter);
                }
            }
        }
        Ok(url)
    }
}

/// Checks the address of a server, and returns it without a slash at its end.
pub(crate) fn parse_endpoint(text: &str) -> Result<String, UrlError> {
    let is_valid = text.parse::<http::Uri>().is_ok_and(|uri| {
        let has_host = uri.authority().is_some_and(|it| !it.as_str().contains('@'));
        matches!(uri.scheme_str(), Some("http" | "https")) && has_host && uri.query().is_none()
    });
    match is_valid && !text.contains('#') {
        true => Ok(text.trim_end_matches('/').to_owned()),
        false => Err(UrlError::InvalidEndpoint),
    }
}

impl fmt::Display for TargetUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(out, "file://{}", path.display()),
            Self::Bucket(BucketUrl { cloud, bucket, path, .. }) => {
                let scheme = cloud.scheme();
                write!(out, "{scheme}://{bucket}{}{path}", if path.is_empty() { "" } else { "/" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_shown_without_their_parameters() {
        for (text, shown) in [
            (" /var/b ", "file:///var/b"),
            ("file:///var/my%20backups", "file:///var/my backups"),
            ("S3://b/a/c/?endpoint=http://127.0.0.1:9000/&region=eu", "s3://b/a/c"),
            ("s3://b?addressing=virtual&checksums=false&kms-key=arn:aws:kms:eu:1:key/2", "s3://b"),
            ("az://container", "az://container"),
            ("gs://b/?credentials=instance&", "gs://b"),
        ] {
            let url = TargetUrl::parse(text).unwrap();
            assert_eq!(url.to_string(), shown);
            assert_eq!(TargetUrl::parse(&url.with_parameters()), Ok(url));
        }
    }

    #[test]
    fn an_error_names_the_problem_and_repeats_no_secret() {
        for (text, problem) in [
            ("backups", "it is none of"),
            ("https://secret", "its scheme is unknown"),
            ("file://var/secret", "absolute path"),
            ("s3://key:secret@bucket/path", "Credentials belong in variables"),
            ("s3://host:9000/bucket", "?endpoint="),
            ("s3://b?endpoint=host:9000", "the endpoint must be"),
            ("s3://b?endpoint=http://key:secret@host", "the endpoint must be"),
            ("az://b?addressing=virtual", "its parameters can be"),
            ("az://b?sig=secret", "its parameters can be"),
        ] {
            let error = TargetUrl::parse(text).unwrap_err().to_string();
            assert!(error.contains(problem) && !error.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn a_server_in_the_environment_makes_another_place() {
        for (url, differs) in [("s3://a", true), ("az://a", true), ("/a", false)] {
            let url = TargetUrl::parse(url).unwrap();
            assert_eq!(url.place_with(&|_| None), url.place());
            assert_eq!(url.place_with(&|_| Some("other".to_owned())) != url.place(), differs);
        }
    }
}
