//! Encrypts with RSAES-OAEP and SHA-1 (RFC 8017, section 7.1.1), which `ring` lacks. MySQL receives
//! a password this way on a connection without TLS.

use crate::asn1::{content, fields};
use crate::rsa_pss::{key_numbers, with_mask};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use x509_parser::num_bigint::BigUint;
use x509_parser::pem::parse_x509_pem;

/// Encrypts `message` for a `PUBLIC KEY` in PEM. `entropy` must be secret and random. Returns `None`
/// if that is no RSA key of 2,048 to 8,192 bits, or if the message is too long for it.
pub fn encrypt(pem: &[u8], message: &[u8], entropy: &[u8]) -> Option<Vec<u8>> {
    let (_, pem) = parse_x509_pem(pem).ok()?;
    let [_algorithm, bit_string] = *fields(&pem.contents)? else { return None };
    let (modulus, exponent) = key_numbers(content(bit_string)?.get(1..)?)?;
    let length = usize::try_from(modulus.bits()).ok()?.div_ceil(8);

    // The block is the hash of an empty label, zeros, a byte 1 and the message.
    let zeros = length.checked_sub(message.len() + 2 * SHA1_OUTPUT_LEN + 2)?;
    let mut block = digest::digest(&SHA1, b"").as_ref().to_vec();
    block.resize(SHA1_OUTPUT_LEN + zeros, 0);
    block.push(1);
    block.extend_from_slice(message);

    let seed = digest::digest(&SHA1, entropy);
    let block = with_mask(&SHA1, &block, seed.as_ref());
    let encoded = [with_mask(&SHA1, seed.as_ref(), &block), block].concat();

    let mut encrypted = BigUint::from_bytes_be(&encoded).modpow(&exponent, &modulus).to_bytes_le();
    encrypted.resize(length, 0);
    encrypted.reverse();
    Some(encrypted)
}
