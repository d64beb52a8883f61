//! Writes the initial inputs of the target `x509` to `corpus/x509`: the chains on which the crate
//! `e2e` compares pintle with etcd. Requires `openssl`.

// `factory` calls `pintle_e2e::in_path`.
extern crate self as pintle_e2e;

use std::fs;
use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

#[path = "../../testing/e2e/tests/e2e/tls/kinds/factory.rs"]
mod factory;

const CHAINS: &str = include_str!("../../testing/e2e/tests/e2e/tls/kinds/chains.txt");

fn in_path(program: &str) -> &str {
    program
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus/x509");
    let scratch = std::env::temp_dir().join(format!("pintle-seeds-{}", std::process::id()));
    fs::create_dir_all(&corpus)?;
    fs::create_dir(&scratch)?;
    let factory = factory::Factory::new(&scratch);
    let lines: Vec<_> =
        CHAINS.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    for (number, kind) in lines.chunk_by(|_, next| next.starts_with(' ')).enumerate() {
        let settings: Vec<_> = kind[1..].iter().map(|line| line.trim_start().to_owned()).collect();
        let files = factory.issue(&number.to_string(), &settings);
        let mut seed = Vec::new();
        for file in [Some(files.leaf), files.others, Some(files.trusted)].iter().flatten() {
            for cert in CertificateDer::pem_file_iter(file)? {
                seed.extend_from_slice(&cert?);
            }
        }
        fs::write(corpus.join(format!("seed-{number:03}")), seed)?;
        fs::copy(&files.key, corpus.join(files.key.file_name().unwrap_or_default()))?;
    }
    Ok(fs::remove_dir_all(scratch)?)
}
