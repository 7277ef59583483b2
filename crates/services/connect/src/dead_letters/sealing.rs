//! Encrypts the original record inside a dead letter, because it has what the pipe hides or drops.
//!
//! | bytes, before Base64 | content |
//! |---|---|
//! | 12 | a random nonce |
//! | the rest | the record in ChaCha20-Poly1305, with the tag |

use keld_env::Random;
use keld_types::base64;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The key of one pipe's dead letters.
#[derive(Debug)]
pub(super) struct SealingKey(LessSafeKey);

impl SealingKey {
    /// A new key, as the text that is stored.
    pub(super) fn generate(random: &(dyn Random + 'static)) -> String {
        base64::encode(&[random.bytes16(), random.bytes16()].concat())
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &base64::decode(text)?).ok()?;
        Some(Self(LessSafeKey::new(key)))
    }

    pub(super) fn seal(&self, mut bytes: Vec<u8>, random: &(dyn Random + 'static)) -> String {
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&random.bytes16()[..NONCE_LEN]);
        self.0
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
            .expect("the cipher takes up to 256 GiB");
        base64::encode(&[&nonce[..], &bytes].concat())
    }

    /// Returns `None` if `sealed` is damaged, or has another key.
    pub(super) fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = base64::decode(str::from_utf8(sealed).ok()?)?;
        let (nonce, rest) = bytes.split_at_mut_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        Some(self.0.open_in_place(nonce, Aad::empty(), rest).ok()?.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use keld_env::os::OsRandom;

    use super::*;

    #[test]
    fn only_its_own_key_opens_an_unchanged_record() {
        let [own, other] =
            [(); 2].map(|()| SealingKey::parse(&SealingKey::generate(&OsRandom)).expect("a key"));
        let sealed = own.seal(b"secret".to_vec(), &OsRandom);

        assert_eq!(own.open(sealed.as_bytes()).as_deref(), Some(&b"secret"[..]));
        assert_ne!(own.seal(b"secret".to_vec(), &OsRandom), sealed);
        assert_eq!(other.open(sealed.as_bytes()), None);
        assert_eq!(own.open(&sealed.as_bytes()[4..]), None);
    }
}
