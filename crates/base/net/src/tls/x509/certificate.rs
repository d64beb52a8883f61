//! The fields of a certificate.

use super::Refusal;
use super::der::{Der, INTEGER, SEQUENCE, SET, constructed, primitive};
use super::extensions::Extensions;
use super::public_key::PublicKey;
use super::signature::SignatureAlgorithm;

/// The object identifier of the attribute CN.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// A parsed certificate, which has not been verified.
#[derive(Debug)]
pub(in crate::tls) struct Certificate {
    pub(in crate::tls) der: Vec<u8>,
    /// The serial number, without leading zeros.
    pub(in crate::tls) serial: Vec<u8>,
    /// The encoded name of the owner.
    pub(in crate::tls) subject: Vec<u8>,
    /// The last common name in `subject`; empty if there is none.
    pub(in crate::tls) common_name: String,
    /// The same in the name of the issuer.
    pub(in crate::tls) issuer_name: String,
    /// The validity, in seconds since 1970. Both ends belong to it.
    pub(in crate::tls) not_before: i64,
    pub(in crate::tls) not_after: i64,
    pub(in crate::tls) key: PublicKey,
    pub(in crate::tls) extensions: Extensions,
    /// Whether the version is 3. Older versions have no extensions.
    pub(super) is_version_3: bool,
    /// The encoded form of `key`.
    pub(super) key_info: Vec<u8>,
    /// The encoded name of the issuer.
    pub(super) issuer: Vec<u8>,
    /// The part of `der` that the issuer has signed.
    pub(super) signed: Vec<u8>,
    pub(super) algorithm: SignatureAlgorithm,
    pub(super) signature: Vec<u8>,
}

impl Certificate {
    /// Parses a certificate.
    pub(in crate::tls) fn parse(der: &[u8]) -> Result<Certificate, Refusal> {
        use Refusal::Malformed;
        let mut input = Der(der);
        let outer = input.read(SEQUENCE).filter(|_| input.is_empty());
        let mut outer = outer.ok_or(Malformed("certificate"))?;
        let signed = outer.encoded().ok_or(Malformed("certificate"))?;
        let mut fields = Der(signed).read(SEQUENCE).ok_or(Malformed("certificate"))?;

        let version = version(&mut fields).ok_or(Malformed("version"))?;
        let serial = fields.unsigned().ok_or(Malformed("or negative serial number"))?;
        let algorithm = fields.encoded().filter(|inner| outer.encoded() == Some(*inner));
        let algorithm = algorithm.and_then(SignatureAlgorithm::parse);
        let algorithm = algorithm.ok_or(Malformed("signature algorithm identifier"))?;
        let (issuer, issuer_name) = name(&mut fields).ok_or(Malformed("issuer"))?;
        let (not_before, not_after) = validity(&mut fields).ok_or(Malformed("validity"))?;
        let (subject, common_name) = name(&mut fields).ok_or(Malformed("subject"))?;
        let key_info = fields.encoded().unwrap_or_default();
        let key = PublicKey::parse(key_info)?;
        let extensions = extensions(fields, version).ok_or(Malformed("extensions"))?;
        let (signature, unused_bits) = outer.bits().ok_or(Malformed("signature"))?;
        Ok(Certificate {
            der: der.to_vec(),
            serial: serial.to_vec(),
            subject: subject.to_vec(),
            common_name,
            issuer_name,
            not_before,
            not_after,
            key,
            extensions: Extensions::parse(extensions)?,
            is_version_3: version == 3,
            key_info: key_info.to_vec(),
            issuer: issuer.to_vec(),
            signed: signed.to_vec(),
            algorithm,
            // All valid signatures consist of whole bytes.
            signature: if unused_bits == 0 { signature.to_vec() } else { Vec::new() },
        })
    }

    /// Returns whether this certificate may sign others.
    pub(in crate::tls) fn may_sign(&self, is_trusted: bool) -> bool {
        // Versions before 3 cannot say whether they are authorities.
        let is_authority = self.extensions.is_authority.unwrap_or(is_trusted && !self.is_version_3);
        is_authority && !self.extensions.forbids_signing
    }

    /// Returns the words for this certificate in a message.
    pub(in crate::tls) fn title(&self) -> String {
        match self.common_name.as_str() {
            "" => "the certificate without a common name".to_owned(),
            name => format!("the certificate {:?}", name.chars().take(64).collect::<String>()),
        }
    }
}

/// Reads the version: 1, 2 or 3.
fn version(fields: &mut Der<'_>) -> Option<i64> {
    let number = fields.optional(constructed(0), |it, tag| it.read(tag)?.number(INTEGER))?;
    let number = number.unwrap_or(0);
    (0..=2).contains(&number).then(|| number + 1)
}

/// Returns the last common name in an encoded name; empty if there is none.
pub(in crate::tls) fn common_name_in(encoded: &[u8]) -> Option<String> {
    name(&mut Der(encoded)).map(|(_, common_name)| common_name)
}

/// Reads a distinguished name. Returns its encoding and its last common name.
fn name<'a>(fields: &mut Der<'a>) -> Option<(&'a [u8], String)> {
    let encoded = fields.encoded()?;
    let mut common_name = String::new();
    for set in Der(encoded).read(SEQUENCE)?.all(|sets| sets.read(SET))? {
        for mut attribute in set.all(|attributes| attributes.read(SEQUENCE))? {
            let (oid, value) = (attribute.oid()?, attribute.string()?);
            if oid == COMMON_NAME {
                common_name = value;
            }
        }
    }
    Some((encoded, common_name))
}

fn validity(fields: &mut Der<'_>) -> Option<(i64, i64)> {
    let mut times = fields.read(SEQUENCE)?;
    Some((times.time()?, times.time()?))
}

/// Returns the list of extensions from the fields that follow the key.
fn extensions(mut fields: Der<'_>, version: i64) -> Option<Der<'_>> {
    if version >= 2 {
        // The unique identifiers of issuer and subject.
        fields.optional(primitive(1), Der::read)?;
        fields.optional(primitive(2), Der::read)?;
    }
    match version == 3 && fields.has(constructed(3)) {
        true => fields.read(constructed(3))?.read(SEQUENCE),
        false => Some(Der::default()),
    }
}
