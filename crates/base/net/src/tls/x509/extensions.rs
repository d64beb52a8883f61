//! The extensions of a certificate. As in Go, one that is malformed makes the certificate invalid,
//! even if it is not needed.

use std::collections::HashSet;

use super::Refusal;
use super::der::{Der, INTEGER, OCTET_STRING, OID, SEQUENCE, constructed, oid_text, primitive};
use super::name_constraints::NameConstraints;
use super::names::{AlternativeNames, URI};

// Object identifiers, without tag and length.
const SUBJECT_KEY_ID: &[u8] = &[0x55, 0x1d, 14];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
const CRL_DISTRIBUTION_POINTS: &[u8] = &[0x55, 0x1d, 31];
const POLICIES: &[u8] = &[0x55, 0x1d, 32];
const POLICY_MAPPINGS: &[u8] = &[0x55, 0x1d, 33];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
const POLICY_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 36];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
const INHIBIT_ANY_POLICY: &[u8] = &[0x55, 0x1d, 54];
const AUTHORITY_INFO_ACCESS: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 1, 1];

/// Extensions that RFC 5280 forbids to mark as critical.
const NEVER_CRITICAL: [&[u8]; 3] = [SUBJECT_KEY_ID, AUTHORITY_KEY_ID, AUTHORITY_INFO_ACCESS];
/// The key usage `keyCertSign`, in the first byte.
const KEY_CERT_SIGN: u8 = 0x04;

/// An object identifier, without tag and length.
pub(super) type Oid = Vec<u8>;

/// The extensions that verification uses. Lists are empty if their extension is absent.
#[derive(Debug, Default)]
pub(in crate::tls) struct Extensions {
    pub(in crate::tls) names: AlternativeNames,
    /// The flag CA of the basic constraints, if there are any.
    pub(super) is_authority: Option<bool>,
    /// The most intermediate certificates that may be below this one.
    pub(super) max_path_len: Option<usize>,
    /// There are key usages, and `keyCertSign` is not among them. Go checks no other key usage.
    pub(super) forbids_signing: bool,
    pub(super) extended_usages: Vec<Oid>,
    pub(super) subject_key_id: Vec<u8>,
    pub(super) authority_key_id: Vec<u8>,
    pub(super) name_constraints: Option<NameConstraints>,
    pub(super) policies: Vec<Oid>,
    /// Pairs of a policy of the issuer and the policy of the subject that stands for it.
    pub(super) policy_mappings: Vec<(Oid, Oid)>,
    /// The numbers of certificates below this one after which each restriction begins.
    pub(super) require_explicit_policy: Option<usize>,
    pub(super) inhibit_policy_mapping: Option<usize>,
    pub(super) inhibit_any_policy: Option<usize>,
    /// The identifier of a critical extension that is not understood, as text.
    pub(super) unhandled_critical: Option<String>,
}

impl Extensions {
    /// Parses the content of the list of extensions.
    pub(super) fn parse(list: Der<'_>) -> Result<Extensions, Refusal> {
        let list = list.all(|list| {
            let mut fields = list.read(SEQUENCE)?;
            Some((fields.oid()?, fields.flag()?, fields.read(OCTET_STRING)?))
        });
        let (mut extensions, mut seen) = (Extensions::default(), HashSet::new());
        for (oid, is_critical, value) in list.ok_or(Refusal::Malformed("extensions"))? {
            let invalid = |fault| Refusal::Invalid(format!("extension {} {fault}", oid_text(oid)));
            if !seen.insert(oid) {
                return Err(invalid("occurs twice"));
            }
            if is_critical && NEVER_CRITICAL.contains(&oid) {
                return Err(invalid("must not be marked critical"));
            }
            let is_understood =
                extensions.add(oid, value).ok_or_else(|| invalid("is malformed"))?;
            if is_critical && !is_understood {
                extensions.unhandled_critical = Some(oid_text(oid));
            }
        }
        Ok(extensions)
    }

    /// Parses one extension. Returns whether it is understood, or `None` if it is malformed.
    fn add(&mut self, oid: &[u8], mut value: Der<'_>) -> Option<bool> {
        match oid {
            ALTERNATIVE_NAMES => {
                self.names = AlternativeNames::parse(value)?;
                return Some(!self.names.is_empty());
            }
            NAME_CONSTRAINTS => {
                let constraints = self.name_constraints.insert(NameConstraints::parse(value)?);
                return Some(!constraints.has_unknown_kinds());
            }
            BASIC_CONSTRAINTS => {
                let mut fields = value.read(SEQUENCE)?;
                self.is_authority = Some(fields.flag()?);
                let limit = fields.optional(INTEGER, Der::number)?;
                self.max_path_len = limit.map(usize::try_from).transpose().ok()?;
            }
            KEY_USAGE => {
                // There are nine usages.
                let (bits, _) = value.bits()?;
                let byte = |at: usize| bits.get(at).copied().unwrap_or(0);
                let has_any = byte(0) != 0 || byte(1) & 0x80 != 0;
                self.forbids_signing = has_any && byte(0) & KEY_CERT_SIGN == 0;
            }
            EXTENDED_KEY_USAGE => {
                self.extended_usages = value.read(SEQUENCE)?.all(|it| Some(it.oid()?.to_vec()))?;
            }
            SUBJECT_KEY_ID => self.subject_key_id = value.read(OCTET_STRING)?.0.to_vec(),
            AUTHORITY_KEY_ID => {
                let id = value.read(SEQUENCE)?.optional(primitive(0), Der::read)?;
                self.authority_key_id = id.unwrap_or_default().0.to_vec();
            }
            POLICIES => self.policies = policies(value)?,
            POLICY_MAPPINGS => self.policy_mappings = value.read(SEQUENCE)?.all(policy_mapping)?,
            POLICY_CONSTRAINTS => {
                let mut fields = value.read(SEQUENCE)?;
                self.require_explicit_policy = count(fields.optional(primitive(0), Der::number)?);
                self.inhibit_policy_mapping = count(fields.optional(primitive(1), Der::number)?);
            }
            INHIBIT_ANY_POLICY => self.inhibit_any_policy = count(Some(value.number(INTEGER)?)),
            CRL_DISTRIBUTION_POINTS => _ = value.read(SEQUENCE)?.all(skip_distribution_point)?,
            AUTHORITY_INFO_ACCESS => _ = value.read(SEQUENCE)?.all(skip_access_description)?,
            _ => return Some(false),
        }
        Some(true)
    }
}

/// Converts a number of certificates. As in Go, a negative one is ignored.
fn count(number: Option<i64>) -> Option<usize> {
    usize::try_from(number?).ok()
}

/// Reads the identifiers of policies, each of which may occur once.
fn policies(mut value: Der<'_>) -> Option<Vec<Oid>> {
    let mut seen = HashSet::new();
    value.read(SEQUENCE)?.all(|list| {
        let oid = list.read(SEQUENCE)?.large_oid()?;
        seen.insert(oid).then(|| oid.to_vec())
    })
}

fn policy_mapping(list: &mut Der<'_>) -> Option<(Oid, Oid)> {
    let mut pair = list.read(SEQUENCE)?;
    Some((pair.read(OID)?.0.to_vec(), pair.read(OID)?.0.to_vec()))
}

fn skip_distribution_point(list: &mut Der<'_>) -> Option<()> {
    let mut point = list.read(SEQUENCE)?;
    if let Some(mut name) = point.optional(constructed(0), Der::read)? {
        let mut names = name.read(constructed(0))?;
        while names.has(URI) {
            names.any()?;
        }
    }
    Some(())
}

fn skip_access_description(list: &mut Der<'_>) -> Option<()> {
    let mut description = list.read(SEQUENCE)?;
    description.oid()?;
    description.optional(URI, Der::read).map(drop)
}
