//! Adds the curve P-521 to the algorithms that `rustls` gets from `ring`.

use keld_security::curve_p521::{self, P521Key};
use ring::digest;
use ring::rand::SystemRandom;
use rustls::crypto::{
    ActiveKeyExchange, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms,
};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{NamedGroup, PeerMisbehaved, SignatureAlgorithm, SignatureScheme};
use webpki::ring as builtin;

/// An algorithm that verifies a peer's signatures.
pub(super) type PeerAlgorithm = &'static dyn SignatureVerificationAlgorithm;

static P521_SHA256: PeerAlgorithm = &Verification(alg_id::ECDSA_SHA256, &digest::SHA256);
static P521_SHA384: PeerAlgorithm = &Verification(alg_id::ECDSA_SHA384, &digest::SHA384);
static P521_SHA512: PeerAlgorithm = &Verification(alg_id::ECDSA_SHA512, &digest::SHA512);

/// The signature algorithms that TLS verification accepts: a list for certificates, and a list for
/// each handshake signature scheme. TLS 1.3 uses only the first algorithm in a scheme's list.
pub(super) static ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[
        builtin::ECDSA_P256_SHA256,
        builtin::ECDSA_P256_SHA384,
        builtin::ECDSA_P384_SHA256,
        builtin::ECDSA_P384_SHA384,
        P521_SHA256,
        P521_SHA384,
        P521_SHA512,
        builtin::ED25519,
        builtin::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
        builtin::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
        builtin::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
        builtin::RSA_PKCS1_2048_8192_SHA256,
        builtin::RSA_PKCS1_2048_8192_SHA384,
        builtin::RSA_PKCS1_2048_8192_SHA512,
        builtin::RSA_PKCS1_2048_8192_SHA256_ABSENT_PARAMS,
        builtin::RSA_PKCS1_2048_8192_SHA384_ABSENT_PARAMS,
        builtin::RSA_PKCS1_2048_8192_SHA512_ABSENT_PARAMS,
    ],
    mapping: &[
        (
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &[builtin::ECDSA_P384_SHA384, builtin::ECDSA_P256_SHA384, P521_SHA384],
        ),
        (
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &[builtin::ECDSA_P256_SHA256, builtin::ECDSA_P384_SHA256, P521_SHA256],
        ),
        (SignatureScheme::ED25519, &[builtin::ED25519]),
        (SignatureScheme::RSA_PSS_SHA512, &[builtin::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
        (SignatureScheme::RSA_PSS_SHA384, &[builtin::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
        (SignatureScheme::RSA_PSS_SHA256, &[builtin::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
        (SignatureScheme::RSA_PKCS1_SHA512, &[builtin::RSA_PKCS1_2048_8192_SHA512]),
        (SignatureScheme::RSA_PKCS1_SHA384, &[builtin::RSA_PKCS1_2048_8192_SHA384]),
        (SignatureScheme::RSA_PKCS1_SHA256, &[builtin::RSA_PKCS1_2048_8192_SHA256]),
        // Least preferred: in TLS 1.2 it also allows SHA-512 on other curves, which `ring` lacks.
        (SignatureScheme::ECDSA_NISTP521_SHA512, &[P521_SHA512]),
    ],
};

/// ECDSA on P-521 with the given signature identifier and hash function.
#[derive(Debug)]
struct Verification(AlgorithmIdentifier, &'static digest::Algorithm);

impl SignatureVerificationAlgorithm for Verification {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        curve_p521::verifies(public_key, self.1, message, signature)
            .then_some(())
            .ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }
}

/// A local P-521 key that signs handshakes.
#[derive(Clone, Debug)]
pub(super) struct P521SigningKey(pub(super) P521Key);

impl SigningKey for P521SigningKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.public_point()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521SigningKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let failed = || rustls::Error::General("cannot sign with the P-521 key".to_owned());
        self.0.sign(message).ok_or_else(failed)
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

/// Key exchange on P-521. A TLS 1.2 server uses a P-521 certificate only if the client offers this
/// group.
#[derive(Debug)]
pub(super) struct KeyExchangeGroup;

struct KeyExchange {
    key: P521Key,
    point: Vec<u8>,
}

impl SupportedKxGroup for KeyExchangeGroup {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, rustls::Error> {
        let key = P521Key::generate(&SystemRandom::new());
        let key = key.ok_or(rustls::Error::FailedToGetRandomBytes)?;
        Ok(Box::new(KeyExchange { point: key.public_point(), key }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for KeyExchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, rustls::Error> {
        // TLS allows only uncompressed points, which are as long as the local one.
        let secret = self.key.shared_secret(peer).filter(|_| peer.len() == self.point.len());
        Ok(secret.ok_or(PeerMisbehaved::InvalidKeyShare)?.into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.point
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
