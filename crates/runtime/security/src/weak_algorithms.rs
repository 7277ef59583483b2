//! Recognizes the keys and signatures that Keld refuses, so that an error can name them.

use crate::asn1::{content, fields};
use crate::pem::PrivateKey;
use der::Decode as _;
use der::asn1::UintRef;
use der::oid::ObjectIdentifier;
use der::oid::db::rfc5912;
use pkcs8::PrivateKeyInfoRef;
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The smallest RSA modulus that is accepted.
const RSA_BITS_MIN: usize = 2048;

const ECDSA_WITH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.1");

const NEW_KEY: &str = "create a new key with `openssl genpkey -algorithm RSA -pkeyopt \
                       rsa_keygen_bits:2048` or `keytool -genkeypair -keyalg RSA -keysize 2048`";

/// A key or signature algorithm that Keld refuses. The error message has no subject ("has a DSA
/// key…"), so the caller puts the name of the certificate or keystore before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WeakAlgorithm {
    /// An RSA key that is too short. Holds its length in bits.
    #[error("has an RSA-{0} key, which is too short: {NEW_KEY}")]
    ShortRsaKey(usize),
    /// A DSA key, which `keytool` created by default in older Java versions.
    #[error("has a DSA key, which is not supported: {NEW_KEY}")]
    DsaKey,
    /// The certificate is signed with an insecure hash function. Holds the function's name.
    #[error(
        "is signed with {0}, which is insecure: sign it again with `openssl x509 -req -sha256` or \
         `keytool -gencert -sigalg SHA256withRSA`"
    )]
    Hash(&'static str),
}

impl WeakAlgorithm {
    /// The weakness of a private key, if any.
    pub fn of_private_key(key: &PrivateKey) -> Option<Self> {
        let of_pkcs1 = |der| Self::of_modulus(fields(der)?.get(1)?);
        match key {
            PrivateKey::Rsa(der) => of_pkcs1(der),
            PrivateKey::Ec(_) => None,
            PrivateKey::Pkcs8(der) => match PrivateKeyInfoRef::from_der(der) {
                Ok(info) if info.algorithm.oid == rfc5912::ID_DSA => Some(Self::DsaKey),
                Ok(info) if info.algorithm.oid == rfc5912::RSA_ENCRYPTION => {
                    of_pkcs1(content(fields(der)?.get(2)?)?)
                }
                _ => None,
            },
        }
    }

    /// The weakness of a DER `SubjectPublicKeyInfo`, if any.
    pub(crate) fn of_public_key(der: &[u8]) -> Option<Self> {
        let info = SubjectPublicKeyInfoRef::from_der(der).ok()?;
        match info.algorithm.oid {
            rfc5912::ID_DSA => Some(Self::DsaKey),
            rfc5912::RSA_ENCRYPTION => {
                Self::of_modulus(fields(info.subject_public_key.raw_bytes())?.first()?)
            }
            _ => None,
        }
    }

    /// The weakness of the signature algorithm with the encoded identifier `oid`, if any.
    pub(crate) fn of_signature(oid: &[u8]) -> Option<Self> {
        match ObjectIdentifier::from_bytes(oid).ok()? {
            rfc5912::SHA_1_WITH_RSA_ENCRYPTION | rfc5912::DSA_WITH_SHA_1 | ECDSA_WITH_SHA_1 => {
                Some(Self::Hash("SHA-1"))
            }
            rfc5912::MD_5_WITH_RSA_ENCRYPTION => Some(Self::Hash("MD5")),
            _ => None,
        }
    }

    fn of_modulus(der: &[u8]) -> Option<Self> {
        let bits = UintRef::from_der(der).ok()?.as_bytes().len() * 8;
        (bits < RSA_BITS_MIN).then_some(Self::ShortRsaKey(bits))
    }
}
