//! Rules of chains, and the limits of their cost. The crate `e2e` compares many more kinds of
//! certificates with etcd.

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints, SanType,
};

use super::{Certificate, Chain, Refusal, Usage};

/// A time within the default validity of `rcgen`, in seconds since 1970.
const NOW: i64 = 1_800_000_000;

/// A certificate with its private key.
struct Issued {
    der: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

/// Returns parameters with critical extensions, each given by the last number of `2.5.29.x`.
fn with_extensions(name: &str, extensions: &[(u64, &[u8])]) -> CertificateParams {
    let mut params = params(name);
    for (number, value) in extensions {
        let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, *number], value.to_vec());
        extension.set_criticality(true);
        params.custom_extensions.push(extension);
    }
    params
}

fn issue(params: CertificateParams, by: Option<&Issued>) -> Issued {
    let key = KeyPair::generate().expect("a key can be generated");
    let cert = match by {
        Some(by) => params.signed_by(&key, &by.issuer),
        None => params.self_signed(&key),
    };
    let der = cert.expect("the certificate can be signed").der().to_vec();
    Issued { der, issuer: Issuer::new(params, key) }
}

fn verify(leaf: &[u8], others: &[&[u8]], root: &[u8]) -> Result<(), Refusal> {
    Chain::parse(leaf, others)?.verify(&[Certificate::parse(root)?], Usage::Client, NOW)
}

/// Issues each certificate with the one before it, and verifies the last one with the first.
fn verify_line(line: impl IntoIterator<Item = CertificateParams>) -> Result<(), Refusal> {
    let mut certs: Vec<Issued> = Vec::new();
    for params in line {
        certs.push(issue(params, certs.last()));
    }
    let encoded: Vec<&[u8]> = certs.iter().map(|cert| cert.der.as_slice()).collect();
    let [root, others @ .., leaf] = encoded.as_slice() else { panic!("the line is too short") };
    verify(leaf, others, root)
}

#[track_caller]
fn assert_refused(result: Result<(), Refusal>, part: &str) {
    let text = result.expect_err("the chain is invalid").to_string();
    assert!(text.contains(part), "{text}");
}

#[test]
fn the_usages_of_each_authority_limit_the_leaf() {
    for at in 0..3 {
        let verify_with = |usage| {
            let mut line = ["root", "issuer", "leaf"].map(params);
            line[at].extended_key_usages = vec![usage];
            verify_line(line)
        };
        assert_eq!(verify_with(ExtendedKeyUsagePurpose::Any), Ok(()));
        assert_eq!(verify_with(ExtendedKeyUsagePurpose::ClientAuth), Ok(()));
        assert_refused(verify_with(ExtendedKeyUsagePurpose::ServerAuth), "lacks clientAuth");
    }
}

#[test]
fn only_authorities_sign_and_only_within_their_path_length() {
    let verify_with = |at: usize, is_ca| {
        let mut line = ["root", "issuer", "leaf"].map(params);
        line[at].is_ca = is_ca;
        verify_line(line)
    };
    let limit = |count| IsCa::Ca(BasicConstraints::Constrained(count));
    for at in 0..2 {
        assert_refused(verify_with(at, IsCa::NoCa), "not authorized to sign");
        assert_refused(verify_with(at, IsCa::ExplicitNoCa), "not authorized to sign");
    }
    assert_refused(verify_with(0, limit(0)), "too many intermediates");
    assert_eq!(verify_with(0, limit(1)), Ok(()));
    assert_eq!(verify_with(1, limit(0)), Ok(()));
}

#[test]
fn a_required_policy_must_be_valid_along_the_chain() {
    // The policies 1.2.1 and 1.2.2, and anyPolicy.
    const ONE: (u64, &[u8]) = (32, b"\x30\x06\x30\x04\x06\x02\x2a\x01");
    const TWO: (u64, &[u8]) = (32, b"\x30\x06\x30\x04\x06\x02\x2a\x02");
    const ANY: (u64, &[u8]) = (32, b"\x30\x08\x30\x06\x06\x04\x55\x1d\x20\x00");
    const REQUIRE: (u64, &[u8]) = (36, b"\x30\x03\x80\x01\x00");
    const INHIBIT_ANY: (u64, &[u8]) = (54, b"\x02\x01\x00");
    const ONE_TO_TWO: (u64, &[u8]) = (33, b"\x30\x0a\x30\x08\x06\x02\x2a\x01\x06\x02\x2a\x02");
    for (of_issuer, of_leaf, is_valid) in [
        (&[ONE][..], TWO, true),
        (&[ONE, REQUIRE], ONE, true),
        (&[ONE, REQUIRE], TWO, false),
        (&[REQUIRE], ONE, false),
        (&[ANY, REQUIRE], TWO, true),
        (&[ONE, REQUIRE], ANY, true),
        (&[ONE, REQUIRE, INHIBIT_ANY], ANY, false),
        (&[ONE, REQUIRE, ONE_TO_TWO], TWO, true),
        (&[ONE, REQUIRE, ONE_TO_TWO], ONE, false),
    ] {
        let (issuer, leaf) =
            (with_extensions("issuer", of_issuer), with_extensions("leaf", &[of_leaf]));
        let result = verify_line([params("root"), issuer, leaf]);
        assert_eq!(result.is_ok(), is_valid, "{of_issuer:x?} {of_leaf:x?}: {result:?}");
    }
}

#[test]
fn an_excluded_network_is_also_excluded_in_the_form_of_ipv6() {
    const NO_10_0_0_0: (u64, &[u8]) = (30, b"\x30\x0e\xa1\x0c\x30\x0a\x87\x08\x0a\0\0\0\xff\0\0\0");
    for (address, is_valid) in [("11.0.0.1", true), ("10.0.0.1", false), ("::ffff:10.0.0.1", false)]
    {
        let mut leaf = params("leaf");
        leaf.subject_alt_names = vec![SanType::IpAddress(address.parse().expect("an address"))];
        let result = verify_line([with_extensions("root", &[NO_10_0_0_0]), leaf]);
        assert_eq!(result.is_ok(), is_valid, "{address}: {result:?}");
    }
}

#[test]
fn at_most_100_issuers_are_tried() {
    let line = |len: usize| (0..len).map(|number| params(&number.to_string()));
    assert_eq!(verify_line(line(101)), Ok(()));
    assert_refused(verify_line(line(102)), "attempts limit reached");
}

#[test]
fn authorities_that_all_sign_each_other_end_the_search() {
    // They share a key and differ in their alternative names, so each order of them is a path.
    let first = issue(params("same"), None);
    let others: Vec<Vec<u8>> = (0..30)
        .map(|number| {
            let mut params = params("same");
            params.subject_alt_names = vec![SanType::IpAddress([10, 0, 0, number].into())];
            let cert = params.self_signed(first.issuer.key());
            cert.expect("the certificate can be signed").der().to_vec()
        })
        .collect();
    let others: Vec<&[u8]> = others.iter().map(Vec::as_slice).collect();
    let (leaf, root) = (issue(params("leaf"), Some(&first)), issue(params("root"), None));
    assert_refused(verify(&leaf.der, &others, &root.der), "attempts limit reached");
}

#[test]
fn comparisons_with_name_constraints_are_limited() {
    let verify_with = |count: usize| {
        let names: Vec<String> = (0..count).map(|number| format!("n{number}.test")).collect();
        let mut root = params("root");
        root.name_constraints = Some(NameConstraints {
            permitted_subtrees: names.iter().cloned().map(GeneralSubtree::DnsName).collect(),
            excluded_subtrees: Vec::new(),
        });
        verify_line([root, CertificateParams::new(names).expect("the names are valid")])
    };
    assert_eq!(verify_with(200), Ok(()));
    assert!(matches!(verify_with(1001), Err(Refusal::Unsupported(_))));
}

#[test]
fn no_changed_or_truncated_certificate_is_accepted() {
    let root = issue(params("root"), None);
    let mut params = with_extensions("leaf", &[(32, b"\x30\x06\x30\x04\x06\x02\x2a\x01")]);
    params.subject_alt_names = vec![SanType::URI("a://b.test/c".try_into().expect("it is ASCII"))];
    let leaf = issue(params, Some(&root)).der;
    assert_eq!(verify(&leaf, &[], &root.der), Ok(()));
    assert!(verify(&[&leaf[..], &[0]].concat(), &[], &root.der).is_err());
    for at in 0..leaf.len() {
        assert!(verify(&leaf[..at], &[], &root.der).is_err(), "{at} bytes");
        for bit in [0x01, 0x20, 0x80] {
            let mut changed = leaf.clone();
            changed[at] ^= bit;
            assert!(verify(&changed, &[], &root.der).is_err(), "bit {bit} of byte {at}");
        }
    }
}
