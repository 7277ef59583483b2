//! Reads Java keystores and truststores (JKS). All integers are big-endian.
//!
//! | field | bytes |
//! |---|---|
//! | magic `FEEDFEED`, version 1 or 2, entry count | 4 each |
//! | each entry: kind, alias, creation time | 4, string, 8 |
//! | a key entry (kind 1): protected key, certificate count, certificates | blob, 4, see below |
//! | a trusted entry (kind 2): one certificate | type (string, from version 2), blob |
//! | SHA-1 of the password, a fixed phrase and everything above | 20 |
//!
//! A string has a 2-byte length and a blob a 4-byte length.

use crate::encrypted_keys::{self, DecryptError};
use crate::pkcs12::Store;
use der::Decode as _;
use der::oid::ObjectIdentifier;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};

/// The first bytes of a JKS file.
pub const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// The phrase that Java mixes into the integrity check.
const INTEGRITY_PHRASE: &[u8] = b"Mighty Aphrodite";

/// The algorithm that protects the keys in a JKS file.
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");

type Sha1Digest = [u8; SHA1_OUTPUT_LEN];

struct Entry<'a> {
    protected_key: Option<&'a [u8]>,
    chain: Vec<&'a [u8]>,
}

/// Parses a JKS keystore. `key_password` decrypts the keys if it differs from the store's
/// `password`. The chains of the keys come before other certificates.
pub fn read(
    file: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Store, DecryptError> {
    let mut entries = verified_entries(file, password)?;
    entries.sort_by_key(|entry| entry.protected_key.is_none());
    let mut store = Store::default();
    for Entry { protected_key, chain } in entries {
        if let Some(protected) = protected_key {
            let password = key_password.or(password).ok_or(DecryptError::NoPassword)?;
            store.keys.push(recover_key(protected, password)?);
        }
        store.certificates.extend(chain.into_iter().map(<[u8]>::to_vec));
    }
    Ok(store)
}

/// Returns the certificates that Java trusts in a JKS truststore: those of trusted entries, and the
/// first of each key's chain. The integrity check is skipped without a `password`.
pub fn read_trusted(file: &[u8], password: Option<&str>) -> Result<Vec<Vec<u8>>, DecryptError> {
    let entries = verified_entries(file, password)?;
    Ok(entries.iter().filter_map(|entry| Some(entry.chain.first()?.to_vec())).collect())
}

fn verified_entries<'a>(
    file: &'a [u8],
    password: Option<&str>,
) -> Result<Vec<Entry<'a>>, DecryptError> {
    let mut input = Input(file);
    let entries = input.entries().ok_or(DecryptError::Damaged)?;
    let (content, rest) = file.split_at(file.len() - input.0.len());
    let expected: &Sha1Digest = rest.first_chunk().ok_or(DecryptError::Damaged)?;
    if password.is_some_and(|password| hash(password, &[INTEGRITY_PHRASE, content]) != *expected) {
        return Err(DecryptError::WrongPassword);
    }
    Ok(entries)
}

/// Decrypts a private key of a JKS keystore. The stored form has three parts: a salt, the encrypted
/// key, and a hash that checks the result. The key is XORed with a keystream of chained hashes that
/// starts from the salt.
fn recover_key(protected: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let info = EncryptedPrivateKeyInfo::from_der(protected)?;
    if info.encryption_algorithm.oid != KEY_PROTECTOR {
        return Err(encrypted_keys::unsupported(info.encryption_algorithm.oid));
    }
    let data = info.encrypted_data.as_bytes();
    let (salt, rest): (&Sha1Digest, _) = data.split_first_chunk().ok_or(DecryptError::Damaged)?;
    let (encrypted, check): (_, &Sha1Digest) =
        rest.split_last_chunk().ok_or(DecryptError::Damaged)?;
    let (mut key, mut mask) = (Vec::with_capacity(encrypted.len()), *salt);
    for block in encrypted.chunks(SHA1_OUTPUT_LEN) {
        mask = hash(password, &[&mask]);
        key.extend(block.iter().zip(mask).map(|(byte, mask)| byte ^ mask));
    }
    if hash(password, &[&key]) == *check { Ok(key) } else { Err(DecryptError::WrongKeyPassword) }
}

/// The SHA-1 of `password` in UTF-16, followed by `parts`.
fn hash(password: &str, parts: &[&[u8]]) -> Sha1Digest {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    password.encode_utf16().for_each(|unit| context.update(&unit.to_be_bytes()));
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("the length of a SHA-1 digest")
}

/// A cursor over the unread part of a JKS file. Parsing an entry always consumes input, so a
/// corrupt entry count cannot cause a long loop.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        let (magic, version) = (self.array()?, self.int()?);
        if magic != MAGIC || !(1..=2).contains(&version) {
            return None;
        }
        (0..self.int()?).map(|_| self.entry(version)).collect()
    }

    fn entry(&mut self, version: u32) -> Option<Entry<'a>> {
        let (kind, _alias, _created) = (self.int()?, self.string()?, self.array::<8>()?);
        let (protected_key, count) = match kind {
            1 => (Some(self.blob()?), self.int()?),
            2 => (None, 1),
            _ => return None,
        };
        let certificate = |_| {
            if version == 2 {
                self.string()?;
            }
            self.blob()
        };
        Some(Entry { protected_key, chain: (0..count).map(certificate).collect::<Option<_>>()? })
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn int(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let length = self.array().map(u16::from_be_bytes)?;
        self.0.split_off(..usize::from(length))
    }

    fn blob(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.int()?).ok()?;
        self.0.split_off(..length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by `keytool`: a trusted entry, and a key with a chain of two certificates. The store
    /// password is `secret` and the key password `key-secret`.
    const KEYSTORE: &[u8] = include_bytes!("jks/keystore.jks");

    #[test]
    fn keys_have_their_own_password_and_trusted_certificates_need_none() {
        let store = read(KEYSTORE, Some("secret"), Some("key-secret")).expect("a keystore");
        assert_eq!((store.keys.len(), store.certificates.len()), (1, 3));
        assert_eq!(read(KEYSTORE, Some("secret"), None), Err(DecryptError::WrongKeyPassword));
        assert_eq!(read(KEYSTORE, Some("x"), Some("key-secret")), Err(DecryptError::WrongPassword));
        assert_eq!(read(KEYSTORE, None, None), Err(DecryptError::NoPassword));
        assert_eq!(read_trusted(KEYSTORE, None).map(|trusted| trusted.len()), Ok(2));
        assert_eq!(read_trusted(KEYSTORE, Some("x")), Err(DecryptError::WrongPassword));
    }

    #[test]
    fn a_truncated_or_altered_file_is_refused() {
        for at in 0..KEYSTORE.len() {
            assert_eq!(read_trusted(&KEYSTORE[..at], None), Err(DecryptError::Damaged), "{at}");
            let mut altered = KEYSTORE.to_vec();
            altered[at] ^= 0x7f;
            assert!(read_trusted(&altered, Some("secret")).is_err(), "{at}");
        }
    }
}
