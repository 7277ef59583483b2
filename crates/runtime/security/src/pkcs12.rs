//! Reads PKCS#12 keystores and truststores (RFC 7292), as written by current `keytool` and
//! `openssl pkcs12`. The contents are encrypted like private keys (`pkcs8.rs`) and protected by a
//! password-based MAC.

use crate::der::{Der, tag};
use crate::pkcs8::{self, DecryptError};
use ring::{digest, hmac};

/// Limit on key derivation iterations, so that a file cannot consume minutes of CPU.
const ITERATIONS_MAX: u32 = 10_000_000;

/// OID prefixes of `pkcs-7` and `bagtypes`, and the OIDs of the supported digests.
const PKCS_7: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 7];
const BAG_TYPES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 12, 10, 1];
const SHA_1: &[u8] = &[0x2b, 14, 3, 2, 26];
const SHA_256: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1];
const SHA_512: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3];

/// The contents of a PKCS#12 file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Store {
    /// DER certificates, in file order.
    pub certificates: Vec<Vec<u8>>,
    /// Private keys in PKCS#8.
    pub keys: Vec<Vec<u8>>,
}

/// Parses a PKCS#12 file. `key_password` decrypts the keys if it differs from the store's
/// `password`.
pub fn read(
    file: &[u8],
    password: &str,
    key_password: Option<&str>,
) -> Result<Store, DecryptError> {
    let mut whole = Der(file).within(tag::SEQUENCE).ok_or(DecryptError::Damaged)?;
    whole.number().ok_or(DecryptError::Damaged)?;
    let content = whole.within(tag::SEQUENCE).and_then(data).ok_or(DecryptError::Damaged)?;
    if let Some(seal) = whole.maybe(tag::SEQUENCE) {
        let mac_matches = mac_matches(Der(seal.content), content, password);
        if !mac_matches.ok_or(DecryptError::Damaged)? {
            return Err(DecryptError::WrongPassword);
        }
    }
    let mut store = Store::default();
    let mut parts = Der(content).within(tag::SEQUENCE).ok_or(DecryptError::Damaged)?;
    while !parts.is_empty() {
        let part = parts.within(tag::SEQUENCE).ok_or(DecryptError::Damaged)?;
        let opened = match data(part) {
            Some(plain) => plain.to_vec(),
            None => {
                let (method, encrypted) = encrypted_data(part).ok_or(DecryptError::Damaged)?;
                pkcs8::decrypt_by(method, encrypted, password)?
            }
        };
        read_bags(&opened, key_password.unwrap_or(password), &mut store)?;
    }
    Ok(store)
}

/// Returns the content of an unencrypted `ContentInfo`.
fn data(mut info: Der<'_>) -> Option<&[u8]> {
    let kind = info.take(tag::OID)?.content.strip_prefix(PKCS_7)?;
    let mut content = info.within(tag::CONTEXT_0)?;
    if kind == [1] { Some(content.take(tag::OCTETS)?.content) } else { None }
}

/// Returns the algorithm identifier and ciphertext of an encrypted `ContentInfo`.
fn encrypted_data(mut info: Der<'_>) -> Option<(Der<'_>, &[u8])> {
    let kind = info.take(tag::OID)?.content.strip_prefix(PKCS_7)?;
    let mut data = info.within(tag::CONTEXT_0).filter(|_| kind == [6])?.within(tag::SEQUENCE)?;
    data.number()?;
    let mut data = data.within(tag::SEQUENCE)?;
    data.take(tag::OID)?;
    let method = data.within(tag::SEQUENCE)?;
    Some((method, data.take(tag::CONTEXT_0_PRIMITIVE)?.content))
}

fn read_bags(content: &[u8], password: &str, store: &mut Store) -> Result<(), DecryptError> {
    let mut bags = Der(content).within(tag::SEQUENCE).ok_or(DecryptError::Damaged)?;
    while !bags.is_empty() {
        let (kind, value) = next_bag(&mut bags).ok_or(DecryptError::Damaged)?;
        match kind {
            1 => store.keys.push(value.to_vec()),
            2 => store.keys.push(pkcs8::decrypt(value, password)?),
            3 => {
                let certificate = |value| {
                    let mut bag = Der(value).within(tag::SEQUENCE)?;
                    bag.take(tag::OID)?;
                    Some(bag.within(tag::CONTEXT_0)?.take(tag::OCTETS)?.content)
                };
                let der = certificate(value).ok_or(DecryptError::Damaged)?;
                store.certificates.push(der.to_vec());
            }
            _other => {}
        }
    }
    Ok(())
}

/// Returns the type and value of the next `SafeBag`.
fn next_bag<'a>(bags: &mut Der<'a>) -> Option<(u8, &'a [u8])> {
    let mut bag = bags.within(tag::SEQUENCE)?;
    let kind = *bag.take(tag::OID)?.content.strip_prefix(BAG_TYPES)?.first()?;
    Some((kind, bag.take(tag::CONTEXT_0)?.content))
}

/// Verifies a PKCS#12 file's integrity check (MAC) with `password`, and returns whether it matches.
/// Returns `None` if the MAC is malformed or unsupported.
fn mac_matches(mut seal: Der<'_>, content: &[u8], password: &str) -> Option<bool> {
    let mut signature = seal.within(tag::SEQUENCE)?;
    let method = signature.within(tag::SEQUENCE)?.take(tag::OID)?.content;
    let expected = signature.take(tag::OCTETS)?.content;
    let salt = seal.take(tag::OCTETS)?.content;
    let iterations = if seal.is_empty() { 1 } else { seal.number()? };
    if iterations > ITERATIONS_MAX {
        return None;
    }
    let (digest, algorithm) = match method {
        SHA_1 => (&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        SHA_256 => (&digest::SHA256, hmac::HMAC_SHA256),
        SHA_512 => (&digest::SHA512, hmac::HMAC_SHA512),
        _ => return None,
    };
    let key = mac_key(digest, password, salt, iterations);
    Some(hmac::verify(&hmac::Key::new(algorithm, &key), content, expected).is_ok())
}

/// Derives the MAC key (RFC 7292, appendix B.2). The key is never longer than one digest.
fn mac_key(
    algorithm: &'static digest::Algorithm,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Vec<u8> {
    const FOR_SIGNING: u8 = 3;
    let block = algorithm.block_len();
    let filled = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().div_ceil(block) * block;
        bytes.iter().copied().cycle().take(length).collect()
    };
    let letters = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes);
    let letters: Vec<u8> = letters.collect();
    let mut context = digest::Context::new(algorithm);
    context.update(&vec![FOR_SIGNING; block]);
    context.update(&filled(salt));
    context.update(&filled(&letters));
    let mut key = context.finish();
    for _ in 1..iterations {
        key = digest::digest(algorithm, key.as_ref());
    }
    key.as_ref().to_vec()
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
    fn stores_of_java_are_read() {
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
        assert_eq!(read(KEYSTORE, "secret", Some("x")), Err(DecryptError::WrongPassword));
        for length in (0..KEYSTORE.len()).step_by(7) {
            let cut = KEYSTORE.get(..length).expect("a part");
            assert_eq!(read(cut, "secret", None), Err(DecryptError::Damaged), "{length}");
        }
    }
}
