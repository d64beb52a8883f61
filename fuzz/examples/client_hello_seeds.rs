//! Writes the initial inputs of the target `client_hello` to `corpus/client_hello`: the
//! ClientHellos of OpenSSL, with valid and odd server names. Requires `openssl`.

use std::fs;
use std::io::{self, Read as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

const NAMES: [&str; 5] = ["", "store.test", "127.0.0.1", "store:2379", "[::1]"];
const CHANGE_CIPHER_SPEC: &[u8] = b"\x14\x03\x03\0\x01\x01";
/// The next messages of a client of TLS 1.2: Certificate, ClientKeyExchange and CertificateVerify.
const LOGIN: &[u8] = b"\x0b\0\0\x0a\0\0\x07\0\0\x04cert\
    \x10\0\0\x21\x200123456789abcdef0123456789abcdef\
    \x0f\0\0\x08\x08\x07\0\x04sign";

fn main() -> io::Result<()> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus/client_hello");
    fs::create_dir_all(&corpus)?;
    for (number, name) in NAMES.into_iter().enumerate() {
        let usual = capture_hello(name, "-alpn h2 -groups X25519")?;
        let tls12 = capture_hello(name, "-tls1_2 -groups X25519")?;
        // The server lacks X448, so it asks for a second ClientHello.
        let refused = capture_hello(name, "-alpn h2 -groups X448:X25519")?;
        for (kind, seed) in [
            ("usual", record(&usual)),
            ("pieces", usual.chunks(50).flat_map(record).collect()),
            ("tls12", [record(&tls12), record(LOGIN)].concat()),
            ("retry", [&record(&refused), CHANGE_CIPHER_SPEC, &record(&usual)].concat()),
        ] {
            fs::write(corpus.join(format!("seed-{number}-{kind}")), seed)?;
        }
    }
    Ok(())
}

/// Returns the first message of `openssl s_client`. With an empty name, it has no server name.
fn capture_hello(name: &str, flags: &str) -> io::Result<Vec<u8>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut openssl = Command::new("openssl");
    openssl.args(["s_client", "-connect", &listener.local_addr()?.to_string()]);
    match name {
        "" => openssl.arg("-noservername"),
        _ => openssl.args(["-servername", name]),
    };
    openssl.args(flags.split(' ')).stdin(Stdio::null()).stdout(Stdio::null());
    let mut client = openssl.spawn()?;
    let (mut stream, _) = listener.accept()?;
    let mut header = [0; 5];
    stream.read_exact(&mut header)?;
    let mut hello = vec![0; u16::from_be_bytes([header[3], header[4]]).into()];
    stream.read_exact(&mut hello)?;
    client.kill()?;
    client.wait()?;
    Ok(hello)
}

/// Returns a handshake record.
fn record(content: &[u8]) -> Vec<u8> {
    let len = u16::try_from(content.len()).expect("the messages are short");
    [&[22, 3, 3][..], &len.to_be_bytes(), content].concat()
}
