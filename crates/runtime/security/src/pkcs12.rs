//! Reads PKCS#12 keystores and truststores (RFC 7292), as written by `keytool` and `openssl pkcs12`
//! from Java 8 and OpenSSL 1 onwards.
//!
//! The structures and the key derivation come from the `pkcs12` crate. `p12-keystore`, which builds
//! on it, cannot give keys a password of their own, as `ssl.key.password` does.

use crate::asn1::content;
use crate::encrypted_keys::{self, DecryptError, IterationBudget, password_error, pkcs12_password};
use der::Decode as _;
use der::asn1::OctetString;
use der::oid::db::{rfc5911, rfc5912};
use pkcs12::cms::content_info::ContentInfo;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::{CertBag, MacData, Pfx, SafeBag};
use ring::hmac;

/// The first bytes of a `SEQUENCE` of indefinite length.
const INDEFINITE_SEQUENCE: [u8; 2] = [0x30, 0x80];

/// The contents of a keystore.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Store {
    /// DER certificates.
    pub certificates: Vec<Vec<u8>>,
    /// Private keys in PKCS#8, in file order.
    pub keys: Vec<Vec<u8>>,
}

/// Parses a PKCS#12 file. `key_password` decrypts the keys if it differs from the store's
/// `password`.
pub fn read(
    file: &[u8],
    password: &str,
    key_password: Option<&str>,
) -> Result<Store, DecryptError> {
    let budget = &mut IterationBudget::new();
    let bags = bags(file, Some(password), budget)?;
    let mut keys = Vec::new();
    for bag in &bags {
        match bag.bag_id {
            pkcs12::PKCS_12_KEY_BAG_OID => keys.push(value(bag)?.to_vec()),
            pkcs12::PKCS_12_PKCS8_KEY_BAG_OID => {
                let password = key_password.unwrap_or(password);
                keys.push(encrypted_keys::decrypt_key(value(bag)?, password, budget).map_err(
                    |error| match error {
                        DecryptError::WrongPassword => DecryptError::WrongKeyPassword,
                        other => other,
                    },
                )?);
            }
            _ => {}
        }
    }
    Ok(Store { certificates: certificates(&bags)?, keys })
}

/// Returns the certificates of a PKCS#12 truststore. As in Java, the integrity check is skipped
/// without a `password`.
pub fn read_trusted(file: &[u8], password: Option<&str>) -> Result<Vec<Vec<u8>>, DecryptError> {
    certificates(&bags(file, password, &mut IterationBudget::new())?)
}

fn bags(
    file: &[u8],
    password: Option<&str>,
    budget: &mut IterationBudget,
) -> Result<Vec<SafeBag>, DecryptError> {
    if file.starts_with(&INDEFINITE_SEQUENCE) {
        return Err(DecryptError::Ber);
    }
    let (pfx, _rest) = Pfx::from_der_partial(file)?;
    let parts: OctetString = pfx.auth_safe.content.decode_as()?;
    if let (Some(mac), Some(password)) = (&pfx.mac_data, password) {
        verify_mac(mac, parts.as_bytes(), password, budget)?;
    }
    let mut bags = Vec::new();
    for part in Vec::<ContentInfo>::from_der(parts.as_bytes())? {
        let plain = match part.content_type {
            rfc5911::ID_DATA => part.content.decode_as::<OctetString>()?.as_bytes().to_vec(),
            rfc5911::ID_ENCRYPTED_DATA => {
                let info = part.content.decode_as::<EncryptedData>()?.enc_content_info;
                let encrypted = info.encrypted_content.ok_or(DecryptError::Damaged)?;
                let password = password.unwrap_or_default();
                encrypted_keys::decrypt(
                    &info.content_enc_alg,
                    encrypted.as_bytes(),
                    password,
                    budget,
                )?
            }
            other => return Err(encrypted_keys::unsupported(other)),
        };
        bags.extend(Vec::<SafeBag>::from_der(&plain)?);
    }
    Ok(bags)
}

fn certificates(bags: &[SafeBag]) -> Result<Vec<Vec<u8>>, DecryptError> {
    let bags = bags.iter().filter(|bag| bag.bag_id == pkcs12::PKCS_12_CERT_BAG_OID);
    bags.map(|bag| Ok(CertBag::from_der(value(bag)?)?.cert_value.as_bytes().to_vec())).collect()
}

/// Returns the DER content of a PKCS#12 `SafeBag` (one stored key or certificate), without its
/// explicit tag.
fn value(bag: &SafeBag) -> Result<&[u8], DecryptError> {
    content(&bag.bag_value).ok_or(DecryptError::Damaged)
}

fn verify_mac(
    mac: &MacData,
    data: &[u8],
    password: &str,
    budget: &mut IterationBudget,
) -> Result<(), DecryptError> {
    type Derive = fn(&[u8], &[u8], Pkcs12KeyType, i32, usize) -> der::Result<Vec<u8>>;
    let (derive, algorithm): (Derive, _) = match mac.mac.algorithm.oid {
        rfc5912::ID_SHA_1 => (derive_key::<sha1::Sha1>, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        rfc5912::ID_SHA_256 => (derive_key::<sha2::Sha256>, hmac::HMAC_SHA256),
        rfc5912::ID_SHA_384 => (derive_key::<sha2::Sha384>, hmac::HMAC_SHA384),
        rfc5912::ID_SHA_512 => (derive_key::<sha2::Sha512>, hmac::HMAC_SHA512),
        other => return Err(encrypted_keys::unsupported(other)),
    };
    budget.spend(mac.iterations)?;
    let (secret, salt) = (pkcs12_password(password), mac.mac_salt.as_bytes());
    let key_bytes = algorithm.digest_algorithm().output_len();
    let key = derive(&secret, salt, Pkcs12KeyType::Mac, mac.iterations, key_bytes)?;
    hmac::verify(&hmac::Key::new(algorithm, &key), data, mac.mac.digest.as_bytes())
        .map_err(|_| password_error(password))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{Certificate, chain_of};
    use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};

    /// A test keystore. Like `TRUSTSTORE`, it was written by Java's `keytool` with the password
    /// `secret`.
    const KEYSTORE: &[u8] = include_bytes!("pkcs12/keystore.p12");
    const TRUSTSTORE: &[u8] = include_bytes!("pkcs12/truststore.p12");

    #[test]
    fn java_keystores_and_truststores_are_parsed() {
        let store = read(KEYSTORE, "secret", None).expect("a keystore");
        assert_eq!((store.keys.len(), store.certificates.len()), (1, 2));
        let random = ring::rand::SystemRandom::new();
        let method = &ECDSA_P256_SHA256_ASN1_SIGNING;
        EcdsaKeyPair::from_pkcs8(method, &store.keys[0], &random).expect("its key");
        let first = store.certificates[0].clone();
        let first = Certificate::parse(&first).expect("a certificate");
        let chain = chain_of(first.public_key(), store.certificates.clone()).expect("a chain");
        assert_eq!((first.subject().as_str(), chain.len()), ("CN=localhost", 2));
        let store = read(TRUSTSTORE, "secret", None).expect("a truststore");
        assert_eq!((store.keys.len(), store.certificates.len()), (0, 1));
    }

    #[test]
    fn a_wrong_password_and_damage_are_told_apart() {
        assert_eq!(read(KEYSTORE, "Secret", None), Err(DecryptError::WrongPassword));
        assert_eq!(read(KEYSTORE, "secret", Some("x")), Err(DecryptError::WrongKeyPassword));
        assert_eq!(read(&[0x30, 0x80, 2, 1, 3, 0, 0], "secret", None), Err(DecryptError::Ber));
        for length in (0..KEYSTORE.len()).step_by(7) {
            let cut = KEYSTORE.get(..length).expect("a part");
            assert_eq!(read(cut, "secret", None), Err(DecryptError::Damaged), "{length}");
        }
    }
}
