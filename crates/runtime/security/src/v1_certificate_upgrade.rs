//! Re-encodes version 1 certificates and revocation lists (CRLs) in the versions that `webpki`
//! parses.
//!
//! A version 1 certificate means the same as a version 3 certificate without extensions, and a CRL
//! without extensions the same as one with a CRL number. Only those fields are added. The signature
//! still covers the original bytes, so the verifier must check it against [`Upgraded::signed`].
//!
//! The same mechanism removes critical policy extensions, which `webpki` refuses. The verifier
//! checks them with [`check_path`](crate::certificate_policies::check_path).

use crate::asn1::{EXPLICIT_0, INTEGER, fields, sequence};
use crate::certificate_policies::{EXTENSIONS, is_critical_policy};

/// The field `[0] INTEGER 2`, which marks a certificate as version 3.
const CERTIFICATE_VERSION_3: &[u8] = &[EXPLICIT_0, 3, INTEGER, 1, 2];
/// The fields of a version 1 certificate: serial number, signature algorithm, issuer, validity,
/// subject and public key.
const VERSION_1_FIELDS: usize = 6;

/// The field `INTEGER 1`, which marks a CRL as version 2.
const CRL_VERSION_2: &[u8] = &[INTEGER, 1, 1];
/// The DER encoding of a CRL's `[0] Extensions` field with a single extension: the CRL number (OID
/// 2.5.29.20), set to zero.
const CRL_EXTENSIONS: &[u8] =
    &[EXPLICIT_0, 14, 0x30, 12, 0x30, 10, 6, 3, 0x55, 0x1d, 20, 4, 3, INTEGER, 1, 0];

/// A function that takes the DER fields of a certificate's or CRL's signed portion, and adds those
/// that the newer X.509 version requires. It returns `None` if no upgrade is needed.
type UpgradeFields = fn(Vec<&[u8]>) -> Option<Vec<&[u8]>>;

/// A version 1 certificate or CRL, re-encoded in the newer X.509 version that `webpki` can parse.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upgraded {
    /// The DER bytes of the whole re-encoded certificate or CRL, which keeps its original
    /// signature.
    pub der: Vec<u8>,
    /// The to-be-signed portion of the re-encoded certificate or CRL in `der`. A verifier expects
    /// the signature to cover these bytes.
    pub content: Vec<u8>,
    /// The original to-be-signed bytes from before the re-encoding, which the issuer's signature
    /// covers.
    pub signed: Vec<u8>,
}

impl Upgraded {
    /// Re-encodes a version 1 certificate as version 3, which `webpki` can parse. Returns `None`
    /// for any other input.
    pub fn certificate(der: &[u8]) -> Option<Self> {
        Self::new(der, |mut fields| {
            let is_version_1 =
                fields.len() == VERSION_1_FIELDS && fields.first()?.starts_with(&[INTEGER]);
            fields.insert(0, CERTIFICATE_VERSION_3);
            is_version_1.then_some(fields)
        })
    }

    /// Re-encodes a certificate without its critical policy extensions. Returns `None` if it has
    /// none.
    pub fn without_critical_policies(der: &[u8]) -> Option<Self> {
        let [signed, algorithm, signature] = *fields(der)? else { return None };
        let mut parts = fields(signed)?;
        let last = parts.pop().filter(|field| field.starts_with(&[EXTENSIONS]))?;
        let all = fields(fields(last)?.first()?)?;
        let kept: Vec<&[u8]> = all.iter().copied().filter(|it| !is_critical_policy(it)).collect();
        if kept.len() == all.len() {
            return None;
        }

        let mut extensions = sequence(&[&sequence(&kept)?])?;
        *extensions.first_mut()? = EXTENSIONS;
        parts.extend((!kept.is_empty()).then_some(extensions.as_slice()));
        let content = sequence(&parts)?;
        let der = sequence(&[&content, algorithm, signature])?;
        Some(Self { der, content, signed: signed.to_vec() })
    }

    /// Re-encodes a CRL that has no extensions as a version 2 CRL with extensions, which `webpki`
    /// can parse. Returns `None` for any other input.
    pub fn revocation_list(der: &[u8]) -> Option<Self> {
        Self::new(der, |mut fields| {
            if fields.last()?.starts_with(&[EXPLICIT_0]) {
                return None;
            }
            if !fields.first()?.starts_with(&[INTEGER]) {
                fields.insert(0, CRL_VERSION_2);
            }
            fields.push(CRL_EXTENSIONS);
            Some(fields)
        })
    }

    /// The bytes that the issuer signed, for the to-be-signed portion `content` of a certificate or
    /// CRL that may be one of `all`.
    pub fn signed_bytes<'a>(all: &[&'a Self], content: &'a [u8]) -> &'a [u8] {
        all.iter().copied().find(|it| it.content == content).map_or(content, |it| &it.signed)
    }

    /// Like [`Self::signed_bytes`], for a whole certificate.
    pub fn signed_portion<'a>(all: &[&'a Self], der: &'a [u8]) -> Option<&'a [u8]> {
        Some(Self::signed_bytes(all, fields(der)?.first().copied()?))
    }

    fn new(der: &[u8], upgrade: UpgradeFields) -> Option<Self> {
        let [signed, algorithm, signature] = *fields(der)? else { return None };
        let content = sequence(&upgrade(fields(signed)?)?)?;
        let der = sequence(&[&content, algorithm, signature])?;
        Some(Self { der, content, signed: signed.to_vec() })
    }
}
