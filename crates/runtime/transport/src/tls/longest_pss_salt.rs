//! The algorithms for certificates and revocation lists that are signed with RSASSA-PSS and the
//! longest salt, which is the default of OpenSSL 3.0.

use super::curve_p521::PeerAlgorithm;
use keld_security::rsa_pss::PssParameters;
use ring::digest;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use std::sync::LazyLock;

/// The sizes of the issuers' keys. Each has its own salt length, and so its own identifier.
const KEY_BITS: [u16; 7] = [2048, 3072, 4096, 5120, 6144, 7168, 8192];

/// The position in an identifier of the length of its parameters, which follow the OID.
const PARAMETERS_LENGTH: usize = 12;

/// The size of the last parameter, `[2] INTEGER`, if the salt length takes one byte.
const SHORT_SALT_FIELD_BYTES: usize = 5;

static VERIFICATIONS: LazyLock<Vec<Verification>> = LazyLock::new(|| {
    let hashes = [
        (alg_id::RSA_PSS_SHA256, &digest::SHA256),
        (alg_id::RSA_PSS_SHA384, &digest::SHA384),
        (alg_id::RSA_PSS_SHA512, &digest::SHA512),
    ];
    let for_each_key = |(id, hash)| KEY_BITS.map(|bits| Verification::new(id, hash, bits));
    hashes.into_iter().flat_map(for_each_key).collect()
});

/// One algorithm for each hash function and key size.
pub(super) fn algorithms() -> impl Iterator<Item = PeerAlgorithm> {
    VERIFICATIONS.iter().map(|it| it as PeerAlgorithm)
}

#[derive(Debug)]
struct Verification {
    id: AlgorithmIdentifier,
    parameters: PssParameters,
}

impl Verification {
    /// `standard` identifies the same algorithm with a salt as long as the hash.
    fn new(standard: AlgorithmIdentifier, hash: &'static digest::Algorithm, key_bits: u16) -> Self {
        let salt_bytes = usize::from(key_bits / 8) - hash.output_len() - 2;

        // The salt length is at least 190, so its `INTEGER` takes two bytes.
        let [.., high, low] = salt_bytes.to_be_bytes();
        let mut id = standard.as_ref().to_vec();
        id.truncate(id.len() - SHORT_SALT_FIELD_BYTES);
        id.extend([0xa2, 4, 2, 2, high, low]);
        id[PARAMETERS_LENGTH] += 1;

        // An identifier must be static, and each is created once.
        let id = AlgorithmIdentifier::from_slice(id.leak());
        Self { id, parameters: PssParameters { hash, salt_bytes } }
    }
}

impl SignatureVerificationAlgorithm for Verification {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.parameters
            .verifies(public_key, message, signature)
            .then_some(())
            .ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}
