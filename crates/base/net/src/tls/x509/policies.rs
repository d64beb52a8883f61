//! Certificate policies, by section 6.1 of RFC 5280.
//!
//! etcd asks for no particular policy. So policies matter only if a certificate requires an
//! explicit one, and then any policy that is valid along the whole chain suffices. For that answer,
//! the lowest level of the RFC's tree of policies is enough, and the work is linear.

use std::collections::HashSet;

use super::Certificate;
use super::extensions::Oid;

/// The object identifier `anyPolicy`.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];

type Policies<'a> = HashSet<&'a [u8]>;

/// Returns whether a chain, from the leaf to the trusted certificate, keeps its policy constraints.
/// Those of the trusted certificate do not count.
pub(super) fn are_valid(chain: &[&Certificate]) -> bool {
    let [leaf, intermediates @ .., _] = chain else { return true };
    // The numbers of certificates until each restriction begins.
    let [mut until_explicit, mut until_no_mapping, mut until_no_any] = [chain.len(); 3];
    let mut valid = Policies::from([ANY_POLICY]);
    let mut all_have_policies = true;
    for cert in intermediates.iter().rev() {
        let extensions = &cert.extensions;
        let is_self_issued = cert.issuer == cert.subject;
        valid = narrow(&valid, &extensions.policies, until_no_any > 0 || is_self_issued);
        all_have_policies &= !extensions.policies.is_empty();
        let may_map = until_no_mapping > 0;
        let maps_any = |(from, to): &(Oid, Oid)| from == ANY_POLICY || to == ANY_POLICY;
        if may_map && all_have_policies && extensions.policy_mappings.iter().any(maps_any) {
            return false;
        }
        valid = map(&valid, &extensions.policy_mappings, may_map);
        for (count, limit) in [
            (&mut until_explicit, extensions.require_explicit_policy),
            (&mut until_no_mapping, extensions.inhibit_policy_mapping),
            (&mut until_no_any, extensions.inhibit_any_policy),
        ] {
            let left = count.saturating_sub(usize::from(!is_self_issued));
            *count = left.min(limit.unwrap_or(left));
        }
    }
    let needs_policy = until_explicit <= 1 || leaf.extensions.require_explicit_policy == Some(0);
    !needs_policy || !narrow(&valid, &leaf.extensions.policies, until_no_any > 0).is_empty()
}

/// Returns the policies that are still valid after a certificate with the policies `own`.
fn narrow<'a>(valid: &Policies<'a>, own: &'a [Oid], allows_any: bool) -> Policies<'a> {
    let mut next = Policies::new();
    for policy in own.iter().map(Vec::as_slice) {
        if policy == ANY_POLICY {
            if allows_any {
                next.extend(valid);
            }
        } else if valid.contains(policy) || valid.contains(ANY_POLICY) {
            next.insert(policy);
        }
    }
    next
}

/// Replaces the policies that are mapped to others, or removes them if mapping is inhibited.
fn map<'a>(valid: &Policies<'a>, mappings: &'a [(Oid, Oid)], may_map: bool) -> Policies<'a> {
    let mut next = valid.clone();
    for (from, _) in mappings {
        next.remove(from.as_slice());
    }
    for (from, to) in mappings {
        if may_map && (valid.contains(from.as_slice()) || valid.contains(ANY_POLICY)) {
            next.insert(to);
        }
    }
    next
}
