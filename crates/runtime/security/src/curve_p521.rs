//! Signatures and key agreement on the curve P-521, which `ring` lacks, from the `p521` crate.

use crate::pem::PrivateKey;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::signature::{Signer as _, Verifier as _};
use p521::ecdsa::{Signature, SigningKey, VerifyingKey};
use p521::pkcs8::DecodePrivateKey as _;
use p521::{PublicKey, SecretKey};
use ring::digest;
use ring::rand::SecureRandom;

/// The length in bytes of a P-521 private key, and of one coordinate of a point.
pub(crate) const SCALAR_BYTES: usize = 66;

/// A P-521 private key.
#[derive(Clone)]
pub struct P521Key {
    secret: SecretKey,
    signing: SigningKey,
}

impl std::fmt::Debug for P521Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("P521Key")
    }
}

impl P521Key {
    /// Parses `key` as a P-521 elliptic curve key. Returns `None` for any other kind of key.
    pub fn parse(key: &PrivateKey) -> Option<Self> {
        match key {
            PrivateKey::Pkcs8(der) => SecretKey::from_pkcs8_der(der).ok(),
            PrivateKey::Ec(der) => SecretKey::from_sec1_der(der).ok(),
            PrivateKey::Rsa(_) => None,
        }
        .map(Self::new)
    }

    /// Generates a key. Returns `None` if `random` fails.
    pub fn generate(random: &dyn SecureRandom) -> Option<Self> {
        let mut bytes = [0; SCALAR_BYTES];
        random.fill(&mut bytes).ok()?;
        // All but a fraction of 2^-260 of the 521-bit numbers are valid keys.
        bytes[0] &= 1;
        SecretKey::from_slice(&bytes).ok().map(Self::new)
    }

    fn new(secret: SecretKey) -> Self {
        Self { signing: SigningKey::from(&secret), secret }
    }

    /// The public key as an uncompressed point.
    pub fn public_point(&self) -> Vec<u8> {
        self.signing.verifying_key().to_sec1_point(false).as_bytes().to_vec()
    }

    /// Signs the SHA-512 hash of `message` (RFC 6979). The signature is in DER.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let signature: Signature = self.signing.try_sign(message).ok()?;
        Some(signature.to_der().as_bytes().to_vec())
    }

    /// The Diffie-Hellman secret shared with the owner of `point`. Returns `None` if the point is
    /// not on the curve.
    pub fn shared_secret(&self, point: &[u8]) -> Option<Vec<u8>> {
        let peer = PublicKey::from_sec1_bytes(point).ok()?;
        Some(self.secret.diffie_hellman(&peer).raw_secret_bytes().to_vec())
    }
}

/// Whether the DER `signature` of the key `point` is valid for the `hash` of `message`.
pub fn verifies(
    point: &[u8],
    hash: &'static digest::Algorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let hashed = digest::digest(hash, message);
    // Leading zeros keep the hash's value, and give SHA-256 the length that the library requires.
    let mut padded = vec![0; digest::MAX_OUTPUT_LEN - hashed.as_ref().len()];
    padded.extend_from_slice(hashed.as_ref());
    VerifyingKey::from_sec1_bytes(point)
        .and_then(|key| key.verify_prehash(&padded, &Signature::from_der(signature)?))
        .is_ok()
}

/// Whether `signature` is a valid ES512 (JWT) signature of `message` by the P-521 public key
/// `point`.
pub(crate) fn verifies_es512(point: &[u8], message: &[u8], signature: &[u8]) -> bool {
    VerifyingKey::from_sec1_bytes(point)
        .and_then(|key| key.verify(message, &Signature::from_slice(signature)?))
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ring::rand::SystemRandom;

    #[test]
    fn both_sides_agree_on_a_secret_and_points_off_the_curve_are_refused() {
        let [one, two] = [(); 2].map(|()| P521Key::generate(&SystemRandom::new()).expect("a key"));
        let secret = one.shared_secret(&two.public_point()).expect("a secret");
        assert_eq!(two.shared_secret(&one.public_point()), Some(secret));
        let mut off_curve = two.public_point();
        off_curve[SCALAR_BYTES] ^= 1;
        assert_eq!(one.shared_secret(&off_curve), None);
        assert_eq!(one.shared_secret(&[0]), None, "the point at infinity");
    }
}
