//! Checks the policies of a certificate path, as Java does (RFC 5280, section 6.1).
//!
//! The verifier accepts any policy, so only a path with `requireExplicitPolicy` can fail. The RFC's
//! tree of policies is reduced to the set of policies that its deepest level expects.

use crate::asn1::{EXPLICIT_0, content, fields};
use std::collections::BTreeSet;

/// The first byte of a certificate's extensions, the field `[3]`.
pub(crate) const EXTENSIONS: u8 = 0xa3;

/// The encoded OIDs of `certificatePolicies`, `policyMappings`, `policyConstraints` and
/// `inhibitAnyPolicy`, without their last byte.
const STANDARD_EXTENSION: [u8; 4] = [6, 3, 0x55, 0x1d];
const POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const POLICY_CONSTRAINTS: u8 = 36;
const INHIBIT_ANY_POLICY: u8 = 54;

/// The first bytes of the two fields of `policyConstraints`.
const REQUIRE_EXPLICIT_POLICY: u8 = 0x80;
const INHIBIT_POLICY_MAPPING: u8 = 0x81;

/// The encoded OID of `anyPolicy`.
const ANY_POLICY: &[u8] = &[6, 4, 0x55, 0x1d, 32, 0];

/// A path whose policies do not meet its constraints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a CA in the chain requires an explicit policy, and no policy is valid for the whole chain: \
     issue the certificate with one of the CA's certificatePolicies"
)]
pub struct NoValidPolicy;

/// Checks the `signed` portions of a path, from the certificate below the trust anchor to the
/// peer's. Only a critical extension with `requireExplicitPolicy` starts the check.
pub fn check_path(signed: &[&[u8]]) -> Result<(), NoValidPolicy> {
    if !signed.iter().any(|it| requires_policy(it)) {
        return Ok(());
    }

    let path: Option<Vec<_>> = signed.iter().copied().map(PolicyFields::parse).collect();
    path.is_some_and(|path| is_valid(&path)).then_some(()).ok_or(NoValidPolicy)
}

/// Whether `extension` is critical and about policies.
pub(crate) fn is_critical_policy(extension: &[u8]) -> bool {
    PolicyExtension::parse(extension).is_some_and(|it| it.is_critical)
}

fn requires_policy(signed: &[u8]) -> bool {
    let is_requirement = |field: &&[u8]| field.starts_with(&[REQUIRE_EXPLICIT_POLICY]);
    PolicyExtension::all(signed).unwrap_or_default().iter().any(|it| {
        it.kind == POLICY_CONSTRAINTS
            && it.is_critical
            && fields(it.value).is_none_or(|constraints| constraints.iter().any(is_requirement))
    })
}

fn is_valid(path: &[PolicyFields<'_>]) -> bool {
    let Some((leaf, issuers)) = path.split_last() else { return false };
    let mut expected = BTreeSet::from([ANY_POLICY]);
    let mut limits = Limits::NONE;
    for issuer in issuers {
        let allows_any = limits.any_policy > 0 || issuer.is_self_issued;
        let valid = issuer.valid_policies(&expected, allows_any);
        expected = issuer.mapped(&valid, limits.mapping > 0);
        limits = limits.after(issuer);
    }

    // The peer's own certificate counts as one of those that may follow.
    let is_required = limits.explicit_policy <= 1 || leaf.limits.explicit_policy == 0;
    !is_required || !leaf.valid_policies(&expected, limits.any_policy > 0).is_empty()
}

/// The number of certificates that may follow before each restriction applies.
#[derive(Clone, Copy)]
struct Limits {
    explicit_policy: u8,
    mapping: u8,
    any_policy: u8,
}

impl Limits {
    /// More than any path has.
    const NONE: Self = Self { explicit_policy: u8::MAX, mapping: u8::MAX, any_policy: u8::MAX };

    fn after(self, issuer: &PolicyFields<'_>) -> Self {
        let step = u8::from(!issuer.is_self_issued);
        let next = |left: u8, own: u8| left.saturating_sub(step).min(own);
        Self {
            explicit_policy: next(self.explicit_policy, issuer.limits.explicit_policy),
            mapping: next(self.mapping, issuer.limits.mapping),
            any_policy: next(self.any_policy, issuer.limits.any_policy),
        }
    }
}

/// The policy extensions of one certificate. A policy is its encoded OID.
struct PolicyFields<'a> {
    is_self_issued: bool,
    policies: BTreeSet<&'a [u8]>,
    /// Pairs of the issuer's policy and the subject's equivalent.
    mappings: Vec<(&'a [u8], &'a [u8])>,
    limits: Limits,
}

impl<'a> PolicyFields<'a> {
    /// Returns `None` for extensions that are malformed or that Java refuses.
    fn parse(signed: &'a [u8]) -> Option<Self> {
        let parts = fields(signed)?;
        let version_fields = usize::from(parts.first()?.starts_with(&[EXPLICIT_0]));
        let [_serial, _algorithm, issuer, _validity, subject, ..] = *parts.get(version_fields..)?
        else {
            return None;
        };
        let mut parsed = Self {
            is_self_issued: issuer == subject,
            policies: BTreeSet::new(),
            mappings: Vec::new(),
            limits: Limits::NONE,
        };

        let mut kinds = BTreeSet::new();
        for extension in PolicyExtension::all(signed)? {
            if !kinds.insert(extension.kind) {
                return None;
            }
            parsed.add(&extension)?;
        }
        Some(parsed)
    }

    fn add(&mut self, extension: &PolicyExtension<'a>) -> Option<()> {
        if extension.kind == INHIBIT_ANY_POLICY {
            self.limits.any_policy = count(extension.value)?;
            return Some(());
        }

        for entry in fields(extension.value)? {
            match (extension.kind, *entry.first()?) {
                (POLICY_CONSTRAINTS, REQUIRE_EXPLICIT_POLICY) => {
                    self.limits.explicit_policy = count(entry)?;
                }
                (POLICY_CONSTRAINTS, INHIBIT_POLICY_MAPPING) => self.limits.mapping = count(entry)?,
                (POLICIES, _) => {
                    // Java refuses qualifiers in a critical extension.
                    let parts = fields(entry).filter(|it| it.len() == 1 || !extension.is_critical);
                    self.policies.insert(parts?.first().copied()?);
                }
                (POLICY_MAPPINGS, _) => {
                    let pair = fields(entry).filter(|pair| !pair.contains(&ANY_POLICY))?;
                    let [from, to] = *pair else { return None };
                    self.mappings.push((from, to));
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// The policies that are valid down to this certificate, whose issuer `expected` some.
    fn valid_policies(
        &self,
        expected: &BTreeSet<&'a [u8]>,
        allows_any: bool,
    ) -> BTreeSet<&'a [u8]> {
        let mut valid = self.policies.clone();
        let has_any = valid.remove(&ANY_POLICY);
        valid.retain(|policy| expected.contains(policy) || expected.contains(&ANY_POLICY));
        if has_any && allows_any {
            valid.extend(expected.iter().copied());
        }
        valid
    }

    /// The policies that this CA expects in the next certificate.
    fn mapped(&self, valid: &BTreeSet<&'a [u8]>, allows_mapping: bool) -> BTreeSet<&'a [u8]> {
        let mut expected = valid.clone();
        for (from, _) in &self.mappings {
            expected.remove(from);
        }
        if allows_mapping {
            let applicable = self.mappings.iter().filter(|(from, _)| valid.contains(from));
            expected.extend(applicable.map(|(_, to)| *to));
        }
        expected
    }
}

struct PolicyExtension<'a> {
    /// The last byte of the OID.
    kind: u8,
    is_critical: bool,
    value: &'a [u8],
}

impl<'a> PolicyExtension<'a> {
    /// The policy extensions in the signed portion of a certificate.
    fn all(signed: &'a [u8]) -> Option<Vec<Self>> {
        let last = fields(signed)?.pop()?;
        if !last.starts_with(&[EXTENSIONS]) {
            return Some(Vec::new());
        }
        let extensions = fields(fields(last)?.pop()?)?;
        Some(extensions.into_iter().filter_map(Self::parse).collect())
    }

    fn parse(extension: &'a [u8]) -> Option<Self> {
        // Only a critical extension has the flag between its OID and its value.
        let (oid, is_critical, value) = match *fields(extension)? {
            [oid, value] => (oid, false, value),
            [oid, _, value] => (oid, true, value),
            _ => return None,
        };
        let [kind] = *oid.strip_prefix(&STANDARD_EXTENSION)? else { return None };
        let is_policy =
            matches!(kind, POLICIES | POLICY_MAPPINGS | POLICY_CONSTRAINTS | INHIBIT_ANY_POLICY);
        is_policy.then_some(Self { kind, is_critical, value: content(value)? })
    }
}

/// Decodes a number of certificates, which must not be negative. A large one is no limit.
fn count(der: &[u8]) -> Option<u8> {
    match *content(der)? {
        [count @ 0..0x80] => Some(count),
        [0, 0x80..=0xff, ..] | [1..0x80, _, ..] => Some(u8::MAX),
        _ => None,
    }
}
