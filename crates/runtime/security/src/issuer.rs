//! A certificate authority (CA) that issues node and client certificates for trying out TLS.
//!
//! All keys use the P-256 curve, which every client supports. The caller supplies the randomness.

use crate::certificate::utc;
use crate::der::tag;
use crate::pem;
use ring::digest;
use ring::rand::SecureRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use std::net::IpAddr;

const SIGNED_BY_P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
const CURVE_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
/// The `id-kp` OID prefix. Append 1 for `serverAuth` or 2 for `clientAuth`.
const PURPOSE: [u8; 7] = [0x2b, 6, 1, 5, 5, 7, 3];

/// X.509 extensions, identified by the last arc of their `id-ce` OID.
mod extension {
    pub(super) const SUBJECT_KEY: u8 = 14;
    pub(super) const USAGE: u8 = 15;
    pub(super) const NAMES: u8 = 17;
    pub(super) const CONSTRAINTS: u8 = 19;
    pub(super) const AUTHORITY_KEY: u8 = 35;
    pub(super) const PURPOSES: u8 = 37;
}

/// The reason a certificate could not be issued.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IssueError {
    /// The certificate authority's key is not a P-256 private key in PKCS#8 format.
    #[error("the key is not a PKCS#8 P-256 private key")]
    Key,
    /// The system's random number generator failed.
    #[error("the system's random number generator failed")]
    Random,
    /// A host is neither a valid DNS name nor an IP address.
    #[error("`{0}` is not a valid host name or IP address")]
    Host(String),
}

/// The subject and validity period of a certificate to issue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request<'a> {
    /// The common name of the user or node.
    pub name: &'a str,
    /// DNS names and IP addresses for the subject alternative names.
    pub hosts: &'a [String],
    /// Start of the validity period in Unix milliseconds.
    pub from_ms: i64,
    /// End of the validity period in Unix milliseconds.
    pub until_ms: i64,
}

/// A private key and its certificate, PEM-encoded.
#[derive(Clone, PartialEq, Eq)]
pub struct IssuedCertificate {
    /// The private key as a PEM `PRIVATE KEY` block.
    pub key: String,
    /// The certificate as a PEM `CERTIFICATE` block.
    pub certificate: String,
}

impl std::fmt::Debug for IssuedCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Issued").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// A certificate authority that signs certificates.
pub struct Authority<'a> {
    random: &'a dyn SecureRandom,
    key: EcdsaKeyPair,
    /// The CA's distinguished name in DER.
    name: Vec<u8>,
}

impl std::fmt::Debug for Authority<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

impl<'a> Authority<'a> {
    /// Generates a CA. Also returns its key and self-signed certificate for the caller to store.
    pub fn new(
        request: &Request<'_>,
        random: &'a dyn SecureRandom,
    ) -> Result<(Self, IssuedCertificate), IssueError> {
        let (key, text) = new_key(random)?;
        let name = authority_name(request.name, &key);
        let authority = Self { random, key, name };
        let key_id = key_id(authority.key.public_key().as_ref());
        let extensions = [
            // Mark it as a CA that signs certificates and CRLs.
            of_extension(extension::CONSTRAINTS, true, &sequence(&[&element(1, &[&[0xff]])])),
            of_extension(extension::USAGE, true, &element(3, &[&[1, 0b110]])),
            of_extension(extension::SUBJECT_KEY, false, &element(tag::OCTETS, &[&key_id])),
        ];
        let public_key = authority.key.public_key().as_ref();
        let (name, extensions) = (&authority.name, extensions.concat());
        let certificate = authority.sign(request, name, public_key, &extensions)?;
        Ok((authority, IssuedCertificate { key: text, certificate }))
    }

    /// Loads an existing CA from its PEM private key and its name.
    pub fn open(key: &str, name: &str, random: &'a dyn SecureRandom) -> Result<Self, IssueError> {
        let Ok(pem::PrivateKey::Pkcs8(der)) = pem::private_key(key, None) else {
            return Err(IssueError::Key);
        };
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &der, random);
        let key = key.map_err(|_| IssueError::Key)?;
        Ok(Self { random, name: authority_name(name, &key), key })
    }

    /// Generates a key and issues a certificate for it. The certificate is valid for both server
    /// and client authentication, because nodes are clients of each other.
    pub fn issue(&self, request: &Request<'_>) -> Result<IssuedCertificate, IssueError> {
        let (key, text) = new_key(self.random)?;
        let purpose = |number: u8| element(tag::OID, &[&PURPOSE, &[number]]);
        let own_id = key_id(key.public_key().as_ref());
        let signer_id = key_id(self.key.public_key().as_ref());
        let mut extensions = vec![
            of_extension(extension::USAGE, true, &element(3, &[&[7, 0b1000_0000]])),
            of_extension(extension::PURPOSES, false, &sequence(&[&purpose(1), &purpose(2)])),
            of_extension(extension::SUBJECT_KEY, false, &element(tag::OCTETS, &[&own_id])),
            of_extension(
                extension::AUTHORITY_KEY,
                false,
                &sequence(&[&element(tag::CONTEXT_0_PRIMITIVE, &[&signer_id])]),
            ),
        ];
        if !request.hosts.is_empty() {
            let hosts = request.hosts.iter().map(|host| host_name(host));
            let hosts = hosts.collect::<Result<Vec<_>, _>>()?.concat();
            extensions.push(of_extension(extension::NAMES, false, &sequence(&[&hosts])));
        }
        let public_key = key.public_key().as_ref();
        let (name, extensions) = (common_name(request.name), extensions.concat());
        let certificate = self.sign(request, &name, public_key, &extensions)?;
        Ok(IssuedCertificate { key: text, certificate })
    }

    fn sign(
        &self,
        request: &Request<'_>,
        name: &[u8],
        public_key: &[u8],
        extensions: &[u8],
    ) -> Result<String, IssueError> {
        let mut serial = [0; 16];
        self.random.fill(&mut serial).map_err(|_| IssueError::Random)?;
        // Keep the serial number positive and free of leading zero bytes.
        serial[0] = serial[0] & 0x3f | 0x40;
        let method = sequence(&[&element(tag::OID, &[SIGNED_BY_P256])]);
        let kind = sequence(&[&element(tag::OID, &[CURVE_KEY]), &element(tag::OID, &[P256])]);
        let signed = sequence(&[
            // X.509 version 3.
            &element(tag::CONTEXT_0, &[&element(tag::INTEGER, &[&[2]])]),
            &element(tag::INTEGER, &[&serial]),
            &method,
            &self.name,
            &sequence(&[&time(request.from_ms), &time(request.until_ms)]),
            name,
            &sequence(&[&kind, &bits(public_key)]),
            &element(0xa3, &[&sequence(&[extensions])]),
        ]);
        let signature = self.key.sign(self.random, &signed).map_err(|_| IssueError::Random)?;
        let certificate = sequence(&[&signed, &method, &bits(signature.as_ref())]);
        Ok(pem::encode("CERTIFICATE", &certificate))
    }
}

fn new_key(random: &dyn SecureRandom) -> Result<(EcdsaKeyPair, String), IssueError> {
    let method = &ECDSA_P256_SHA256_ASN1_SIGNING;
    let der = EcdsaKeyPair::generate_pkcs8(method, random).map_err(|_| IssueError::Random)?;
    let key = EcdsaKeyPair::from_pkcs8(method, der.as_ref(), random);
    Ok((key.map_err(|_| IssueError::Key)?, pem::encode("PRIVATE KEY", der.as_ref())))
}

/// Encodes a DER element whose content is the concatenation of `parts`.
fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let digits = length.to_be_bytes();
    let zeros = digits.iter().take_while(|digit| **digit == 0).count();
    let digits = digits.get(zeros..).unwrap_or_default();
    let mut bytes = vec![tag];
    if length >= 0x80 {
        bytes.push(0x80 | u8::try_from(digits.len()).unwrap_or(0));
    }
    if length == 0 {
        bytes.push(0)
    } else {
        bytes.extend_from_slice(digits)
    }
    parts.iter().for_each(|part| bytes.extend_from_slice(part));
    bytes
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(tag::SEQUENCE, parts)
}

/// Encodes a `BIT STRING` with no unused bits.
fn bits(bytes: &[u8]) -> Vec<u8> {
    element(3, &[&[0], bytes])
}

fn common_name(name: &str) -> Vec<u8> {
    let attribute =
        sequence(&[&element(tag::OID, &[COMMON_NAME]), &element(12, &[name.as_bytes()])]);
    sequence(&[&element(tag::SET, &[&attribute])])
}

/// Builds the CA's name. A prefix of the key ID distinguishes CAs with the same name.
fn authority_name(name: &str, key: &EcdsaKeyPair) -> Vec<u8> {
    let id = key_id(key.public_key().as_ref());
    let id: String = id.iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    common_name(&format!("{name} {id}"))
}

fn host_name(host: &str) -> Result<Vec<u8>, IssueError> {
    match host.parse() {
        Ok(IpAddr::V4(address)) => Ok(element(0x87, &[&address.octets()])),
        Ok(IpAddr::V6(address)) => Ok(element(0x87, &[&address.octets()])),
        Err(_) => {
            let is_letter =
                |letter: u8| letter.is_ascii_alphanumeric() || b"-_.*".contains(&letter);
            if host.is_empty() || !host.bytes().all(is_letter) {
                return Err(IssueError::Host(host.to_owned()));
            }
            Ok(element(0x82, &[host.as_bytes()]))
        }
    }
}

fn of_extension(number: u8, is_critical: bool, content: &[u8]) -> Vec<u8> {
    let critical = if is_critical { element(1, &[&[0xff]]) } else { Vec::new() };
    sequence(&[
        &element(tag::OID, &[&[0x55, 0x1d, number]]),
        &critical,
        &element(tag::OCTETS, &[content]),
    ])
}

/// The key identifier that links a certificate to its signing key.
fn key_id(public_key: &[u8]) -> Vec<u8> {
    let digest = digest::digest(&digest::SHA256, public_key);
    digest.as_ref().iter().take(20).copied().collect()
}

/// Encodes a time as `UTCTime` through 2049 and as `GeneralizedTime` afterwards (RFC 5280).
fn time(ms: i64) -> Vec<u8> {
    let time = utc(ms);
    let (year, rest) = (time.year(), time.strftime("%m%d%H%M%SZ"));
    if (1950..2050).contains(&year) {
        element(tag::UTC_TIME, &[format!("{:02}{rest}", year % 100).as_bytes()])
    } else {
        element(tag::GENERALIZED_TIME, &[format!("{year:04}{rest}").as_bytes()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{Certificate, chain_of};
    use ring::rand::SystemRandom;

    const FROM_MS: i64 = 1_700_000_000_000;
    /// The expiry of the test certificates in Unix milliseconds. It is in 2051, which X.509 must
    /// encode with a four-digit year.
    const UNTIL_MS: i64 = 2_570_000_000_000;

    fn request<'a>(name: &'a str, hosts: &'a [String]) -> Request<'a> {
        Request { name, hosts, from_ms: FROM_MS, until_ms: UNTIL_MS }
    }

    #[test]
    fn what_an_authority_signs_names_it_and_says_from_when_until_when() {
        let random = SystemRandom::new();
        let (_, kept) = Authority::new(&request("ours", &[]), &random).expect("an authority");
        let again = Authority::open(&kept.key, "ours", &random).expect("the same");
        let hosts = ["node.example", "127.0.0.1", "::1"].map(str::to_owned);
        let issued = again.issue(&request("a,b", &hosts)).expect("issued");
        let certificates = [&kept.certificate, &issued.certificate]
            .map(|text| pem::certificates(text).expect("PEM").pop().expect("one"));
        let [own, signed] =
            certificates.each_ref().map(|der| Certificate::parse(der).expect("DER"));
        assert!(own.subject().starts_with("CN=ours "), "{}", own.subject());
        assert_eq!(signed.subject(), "CN=a\\,b");
        assert!(signed.names_as_issuer(&own) && own.names_as_issuer(&own));
        assert!(signed.is_valid_at(FROM_MS) && signed.is_valid_at(UNTIL_MS));
        assert!(!signed.is_valid_at(FROM_MS - 1) && !signed.is_valid_at(UNTIL_MS + 1));
        let chain = chain_of(signed.public_key(), certificates.to_vec()).expect("a chain");
        assert_eq!(chain, [certificates[1].clone(), certificates[0].clone()]);
    }

    #[test]
    fn names_that_no_certificate_can_have_are_refused() {
        let random = SystemRandom::new();
        let (authority, _) = Authority::new(&request("ours", &[]), &random).expect("an authority");
        let hosts = ["a b".to_owned()];
        let error = authority.issue(&request("x", &hosts)).expect_err("a blank");
        assert_eq!(error, IssueError::Host("a b".to_owned()));
        let error = Authority::open("x", "ours", &random).expect_err("no key");
        assert_eq!(error, IssueError::Key);
    }
}
