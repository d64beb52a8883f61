//! The requests that reach a store and a token service, which one mock on loopback plays.

use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpListener;
use std::ops::ControlFlow;
use std::sync::mpsc;

use pintle_testkit::TempDir;
use serde_json::json;

use super::*;

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "key")];

/// A server that gives these replies, each with a status, to one request after the other.
struct Mock {
    url: String,
    requests: mpsc::Receiver<String>,
}

impl Mock {
    fn start(replies: &[(u16, &'static str)]) -> Self {
        let (listener, replies) = (TcpListener::bind("127.0.0.1:0").unwrap(), replies.to_vec());
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for (status, reply) in replies {
                let mut stream = BufReader::new(listener.accept().unwrap().0);
                let mut request = String::new();
                while stream.read_line(&mut request).unwrap() > "\r\n".len() {}
                let length = request.lines().find_map(|it| it.strip_prefix("content-length: "));
                let length = length.map_or(0, |digits| digits.parse().unwrap());
                stream.by_ref().take(length).read_to_string(&mut request).unwrap();
                // The test may have ended.
                let _ = sender.send(request);
                let head = format!("HTTP/1.1 {status} X\r\netag: \"1\"\r\nconnection: close");
                let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{reply}", reply.len());
                stream.get_mut().write_all(response.as_bytes()).unwrap();
            }
        });
        Self { url, requests }
    }

    fn open(&self, url: &str, variables: &[(&str, &str)]) -> Result<Arc<dyn Target>, String> {
        let url = TargetUrl::parse(&format!("{url}&endpoint={}", self.url)).unwrap();
        let find = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        open(&url, &(Arc::new(pintle_env::RealDisk) as _), &find).map_err(|error| error.to_string())
    }

    /// Asserts that the next request has all these parts, and returns it.
    #[track_caller]
    fn expect(&self, parts: &[&str]) -> String {
        let request = self.requests.try_recv().expect("there is a request");
        assert!(parts.iter().all(|part| request.contains(part)), "{parts:?} in {request}");
        request
    }
}

fn write_file(dir: &TempDir, name: &str, content: &str) -> String {
    std::fs::write(dir.join(name), content).unwrap();
    dir.join(name).display().to_string()
}

fn put(target: &dyn Target) {
    target.put("a", "x".into()).unwrap();
}

#[test]
fn parameters_of_s3_change_the_headers_and_deletes_are_plain() {
    let mock = Mock::start(&[(200, ""), (200, ""), (204, "")]);
    put(&*mock.open("s3://b/p?", &KEYS).unwrap());
    mock.expect(&["PUT /b/p/a ", "x-amz-checksum-sha256"]);
    let target = mock.open("s3://b/p?checksums=false&kms-key=alias/k", &KEYS).unwrap();
    put(&*target);
    let request = mock.expect(&["encryption: aws:kms", "aws-kms-key-id: alias/k"]);
    assert!(!request.contains("checksum"), "{request}");
    target.delete(&["a".to_owned()]).unwrap();
    mock.expect(&["DELETE /b/p/a "]);
}

#[test]
fn a_refusal_of_each_call_is_told_from_other_errors() {
    let mock = Mock::start(&[(403, ""), (403, ""), (403, ""), (403, ""), (400, "")]);
    let target = mock.open("s3://b?", &KEYS).unwrap();
    let kind = |result: std::io::Result<()>| result.unwrap_err().kind();
    assert_eq!(kind(target.put("a", "x".into())), ErrorKind::PermissionDenied);
    assert_eq!(
        kind(target.list("a", "", &mut |_| ControlFlow::Continue(()))),
        ErrorKind::PermissionDenied
    );
    assert_eq!(kind(target.get("a").map(drop)), ErrorKind::PermissionDenied);
    assert_eq!(kind(target.delete(&["a".to_owned()])), ErrorKind::PermissionDenied);
    assert_eq!(kind(target.get("a").map(drop)), ErrorKind::InvalidInput);
}

#[test]
fn names_that_the_client_cannot_parse_are_left_out_of_a_listing() {
    let objects = ["v1//a", "v1/b&#39;", "v1/../c", "v1/d&#x9;", "v1/e\t", "v1/f"].map(|key| {
        let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
        format!("<Contents><Key>{key}</Key><Size>1</Size>{time}</Contents>")
    });
    let listing = format!("<ListBucketResult>{}</ListBucketResult>", objects.concat());
    let (mock, mut names) = (Mock::start(&[(200, listing.leak())]), Vec::new());
    let listed = mock.open("s3://b?", &KEYS).unwrap().list("v1", "v1/a", &mut |object| {
        names.push(object);
        ControlFlow::Continue(())
    });
    listed.unwrap();
    assert_eq!(names, ["v1/b'", "v1/f"]);
    mock.expect(&["start-after=v1%2Fa"]);
}

#[test]
fn the_first_names_take_one_short_page_unless_the_store_ignores_the_start() {
    macro_rules! page {
        ($key:literal) => {
            concat!(
                "<ListBucketResult><NextContinuationToken>more</NextContinuationToken><Contents>",
                "<LastModified>2026-01-01T00:00:00Z</LastModified><Size>1</Size><Key>",
                $key,
                "</Key></Contents></ListBucketResult>"
            )
        };
    }
    let mock =
        Mock::start(&[page!("p/v1/c"), page!("p/v1/a"), page!("p/v1/c")].map(|it| (200, it)));
    let target = mock.open("s3://b/p?", &KEYS).unwrap();
    for request_count in [1, 2] {
        let mut last = String::new();
        let mut visit = |name| {
            last = name;
            if last.as_str() > "v1/b" { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        target.list_first("v1", "v1/b", &mut visit).unwrap();
        assert_eq!(last, "v1/c");
        mock.expect(&["max-keys=10 ", "prefix=p%2Fv1%2F", "start-after=p%2Fv1%2Fb"]);
        assert_eq!(1 + mock.requests.try_iter().count(), request_count);
    }
}

#[test]
fn a_deletion_in_azure_is_a_batch_whose_right_is_named() {
    let mock = Mock::start(&[(403, "")]);
    let variables = [("AZURE_STORAGE_ACCOUNT", "a"), ("AZURE_STORAGE_KEY", "a2V5")];
    assert!(mock.open("az://c/p?", &variables).unwrap().delete(&["a".to_owned()]).is_err());
    mock.expect(&["comp=batch"]);
    let [.., to_delete] = TargetUrl::parse("az://c/p").unwrap().needed_rights();
    assert!(to_delete.contains("/containers/write"), "{to_delete}");
}

#[test]
fn a_file_with_keys_is_read_again_when_it_changes() {
    let (mock, dir) = (Mock::start(&[(200, ""); 3]), TempDir::new("credentials"));
    let keys = |id| format!("[prod]\naws_access_key_id = {id}\naws_secret_access_key = secret\n");
    let file = write_file(&dir, "keys", &keys("first"));
    let variables = [("AWS_SHARED_CREDENTIALS_FILE", &*file), ("AWS_PROFILE", "prod")];
    let error = mock.open("s3://b?", &variables[..1]).unwrap_err();
    assert!(error.ends_with("has no aws_access_key_id for the profile \"default\""), "{error}");
    let target = mock.open("s3://b?", &variables).unwrap();
    for (content, id) in [(keys("first"), "first"), ("[pr".into(), "first"), (keys("new"), "new")] {
        write_file(&dir, "keys", &content);
        put(&*target);
        mock.expect(&[&format!("Credential={id}/")]);
    }
}

#[test]
fn a_web_identity_is_exchanged_at_the_given_service() {
    let reply = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
        <AccessKeyId>assumed</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
        <SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
    let (mock, dir) = (Mock::start(&[(200, reply), (200, "")]), TempDir::new("credentials"));
    let variables = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", &*write_file(&dir, "token", "own")),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_ENDPOINT_URL_STS", &mock.url),
    ];
    put(&*mock.open("s3://b?", &variables).unwrap());
    mock.expect(&["WebIdentityToken=own"]);
    mock.expect(&["PUT /b/a ", "Credential=assumed/"]);
}

#[test]
fn azure_asks_the_given_authority() {
    let mock = Mock::start(&[(200, r#"{"access_token":"t","expires_in":3600}"#), (201, "")]);
    let variables = [
        ("AZURE_STORAGE_ACCOUNT", "account"),
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_CLIENT_SECRET", "secret"),
        ("AZURE_AUTHORITY_HOST", &format!("{}/", mock.url)),
    ];
    put(&*mock.open("az://b?", &variables).unwrap());
    mock.expect(&["POST /tenant/oauth2/v2.0/token "]);
    mock.expect(&["PUT /b/a ", "Bearer t"]);
}

#[test]
fn an_external_account_of_google_exchanges_the_token_in_a_file() {
    let mock = Mock::start(&[
        (400, r#"{"error_description":"the audience is wrong"}"#),
        (200, r#"{"access_token":"federated","expires_in":3600}"#),
        (200, r#"{"accessToken":"impersonated"}"#),
        (200, ""),
        (200, ""),
        (200, ""),
    ]);
    let dir = TempDir::new("credentials");
    let open_with = |source| {
        let settings = json!({
            "type": "external_account",
            "audience": "//pool",
            "subject_token_type": "jwt",
            "token_url": format!("{}/token", mock.url),
            "service_account_impersonation_url": format!("{}/impersonate", mock.url),
            "credential_source": source,
        });
        let file = write_file(&dir, "settings", &format!("\u{feff}{settings}\r\n"));
        mock.open("gs://b?", &[("GOOGLE_APPLICATION_CREDENTIALS", &file)])
    };
    assert!(open_with(json!({ "url": mock.url })).unwrap_err().ends_with("must have a file"));
    let file = write_file(&dir, "token", r#"{"id":"a+b"}"#);
    let format = json!({ "type": "json", "subject_token_field_name": "id" });
    let target = open_with(json!({ "file": file, "format": format })).unwrap();
    let error = target.put("a", "x".into()).unwrap_err().to_string();
    assert!(error.contains("400 Bad Request the audience is wrong"), "{error}");
    mock.expect(&[]);
    put(&*target);
    put(&*target);
    mock.expect(&["POST /token ", "audience=%2F%2Fpool", "subject_token=a%2Bb"]);
    mock.expect(&["POST /impersonate ", "Bearer federated"]);
    mock.expect(&["PUT /b/a ", "Bearer impersonated"]);
    mock.expect(&["PUT /b/a ", "Bearer impersonated"]);
    target.delete(&["a".to_owned()]).unwrap();
    mock.expect(&["DELETE /b/a ", "Bearer impersonated"]);
}
