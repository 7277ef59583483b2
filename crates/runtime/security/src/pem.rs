//! Reads and writes PEM certificates and keys.
//!
//! Line breaks, whitespace and text between blocks are ignored, because a properties file may hold
//! a block on one line.

use keld_types::base64;

use crate::encrypted_keys::{self, DecryptError, IterationBudget};

/// A DER-encoded private key.
#[derive(Clone, PartialEq, Eq)]
pub enum PrivateKey {
    /// A private key in PKCS #8 format, from a PEM block labelled `PRIVATE KEY`.
    Pkcs8(Vec<u8>),
    /// An RSA key in PKCS #1 format, from a PEM block labelled `RSA PRIVATE KEY`.
    Rsa(Vec<u8>),
    /// An elliptic curve key in SEC 1 format, from a PEM block labelled `EC PRIVATE KEY`.
    Ec(Vec<u8>),
}

impl PrivateKey {
    /// Encodes the key as an unencrypted PEM block.
    pub fn to_pem(&self) -> String {
        match self {
            Self::Pkcs8(der) => encode("PRIVATE KEY", der),
            Self::Rsa(der) => encode("RSA PRIVATE KEY", der),
            Self::Ec(der) => encode("EC PRIVATE KEY", der),
        }
    }
}

impl std::fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PrivateKey")
    }
}

/// The reason a PEM text could not be parsed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidPem {
    /// The text has no PEM block.
    #[error("not in PEM format: no -----BEGIN line found")]
    NoBlock,
    /// The text has no PEM block of the expected type.
    #[error("expected a {wanted}, but found {found}")]
    Missing {
        /// The type of PEM block that was expected.
        wanted: &'static str,
        /// The labels of the PEM blocks that the text contains instead.
        found: String,
    },
    /// A PEM block is truncated or corrupt.
    #[error("PEM block {number} ({label}) {reason}")]
    Damaged {
        /// The position of the damaged block among the text's PEM blocks, starting at 1.
        number: usize,
        /// The label of the damaged PEM block, such as `CERTIFICATE`.
        label: String,
        /// A description of the damage to the PEM block.
        reason: &'static str,
    },
    /// The text has more than one private key.
    #[error("expected one private key, but found {0}")]
    ManyKeys(usize),
    /// The key is a DSA key in OpenSSL's traditional format.
    #[error(
        "the private key is a DSA key, which is not supported: create a new one with `openssl \
         genpkey -algorithm RSA`"
    )]
    DsaKey,
    /// The key cannot be decrypted.
    #[error("the private key {0}")]
    Encrypted(#[from] DecryptError),
}

#[derive(Debug)]
struct Block {
    label: String,
    /// The value of the `DEK-Info` header of a key with OpenSSL's traditional encryption.
    encryption: Option<String>,
    der: Vec<u8>,
}

/// Whether `text` contains a PEM `BEGIN` line.
pub fn is_pem(text: &str) -> bool {
    text.contains("-----BEGIN ")
}

/// Returns all certificates in `text` as DER, in order.
pub fn certificates(text: &str) -> Result<Vec<Vec<u8>>, InvalidPem> {
    let blocks = blocks(text)?;
    let labels = labels(&blocks);
    let found: Vec<Vec<u8>> = blocks
        .into_iter()
        .filter(|block| {
            ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"].contains(&&*block.label)
        })
        .map(|block| block.der)
        .collect();
    if found.is_empty() {
        return Err(InvalidPem::Missing { wanted: "certificate", found: labels });
    }
    Ok(found)
}

/// Returns all certificate revocation lists in `text` as DER, in order. There may be none.
pub fn revocation_lists(text: &str) -> Result<Vec<Vec<u8>>, InvalidPem> {
    let lists = blocks(text)?.into_iter().filter(|block| block.label == "X509 CRL");
    Ok(lists.map(|block| block.der).collect())
}

/// Returns the only private key in `text`, decrypting it if needed.
pub fn private_key(text: &str, password: Option<&str>) -> Result<PrivateKey, InvalidPem> {
    let blocks = blocks(text)?;
    let labels = labels(&blocks);
    let is_key = |block: &Block| block.label.ends_with("PRIVATE KEY");
    let mut keys: Vec<Block> = blocks.into_iter().filter(is_key).collect();
    let count = keys.len();
    let Some(key) = keys.pop() else {
        return Err(InvalidPem::Missing { wanted: "private key", found: labels });
    };
    if count > 1 {
        return Err(InvalidPem::ManyKeys(count));
    }
    let password = password.unwrap_or_default();
    let der = match &key.encryption {
        Some(info) => encrypted_keys::decrypt_traditional(info, &key.der, password)?,
        None => key.der,
    };
    match &*key.label {
        "ENCRYPTED PRIVATE KEY" => {
            let budget = &mut IterationBudget::new();
            Ok(PrivateKey::Pkcs8(encrypted_keys::decrypt_key(&der, password, budget)?))
        }
        "RSA PRIVATE KEY" => Ok(PrivateKey::Rsa(der)),
        "EC PRIVATE KEY" => Ok(PrivateKey::Ec(der)),
        "DSA PRIVATE KEY" => Err(InvalidPem::DsaKey),
        _pkcs8 => Ok(PrivateKey::Pkcs8(der)),
    }
}

/// Encodes `der` as a PEM block with `label`.
pub fn encode(label: &str, der: &[u8]) -> String {
    let letters = base64::encode(der);
    let mut text = format!("-----BEGIN {label}-----\n");
    let mut rest = &*letters;
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(64));
        text.push_str(line);
        text.push('\n');
        rest = after;
    }
    text.push_str(&format!("-----END {label}-----\n"));
    text
}

fn labels(blocks: &[Block]) -> String {
    blocks.iter().map(|block| &*block.label).collect::<Vec<_>>().join(", ")
}

fn blocks(text: &str) -> Result<Vec<Block>, InvalidPem> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((_, after)) = rest.split_once("-----BEGIN ") {
        let number = blocks.len() + 1;
        let (label, after) = after.split_once("-----").unwrap_or((after, ""));
        let label = label.split_whitespace().collect::<Vec<_>>().join(" ");
        let damaged = |reason| InvalidPem::Damaged { number, label: label.clone(), reason };
        let (body, after) = after
            .split_once("-----END ")
            .ok_or_else(|| damaged("is truncated: it has no -----END line"))?;
        let (encryption, body) = match body.split_once("DEK-Info:") {
            Some((_, after)) => {
                let after = after.trim_start();
                let (info, body) = after.split_once(char::is_whitespace).unwrap_or((after, ""));
                (Some(info.to_owned()), body)
            }
            None => (None, body),
        };
        // Lines with a colon are headers.
        let lines = body.lines().filter(|line| !line.contains(':'));
        let letters: String = lines.flat_map(str::split_whitespace).collect();
        let der = base64::decode(&letters).ok_or_else(|| damaged("is not valid Base64"))?;
        blocks.push(Block { label: label.clone(), encryption, der });
        rest = after;
    }
    if blocks.is_empty() { Err(InvalidPem::NoBlock) } else { Ok(blocks) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCKS: &str = "Bag Attributes\n-----BEGIN CERTIFICATE-----\r\nAQID\r\nBA==\r\n\
                          -----END CERTIFICATE-----\r\n-----BEGIN PRIVATE KEY-----\nBQ==\n\
                          -----END PRIVATE KEY-----";

    /// An encrypted test key, written by `openssl pkcs8 -topk8` with the password `secret`.
    const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----\n\
                             MIHsMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAcBAh8DM3Nhw9/3gICJxAw\n\
                             DAYIKoZIhvcNAgkFADAdBglghkgBZQMEASoEEMFU57n9UPpOhsRB8UAvkCsEgZAh\n\
                             JLWTRPj/1B6rrScLVFVd501SHQ+OnXb3sFAnav5/upV/egU4HdP2zwlE4vbbWp8w\n\
                             I9DcfQYmP4gNoIyHU8AGBx5CiofNrrIg78fSb6fFMEZLxyoS56O6HVHoqaHp7Wze\n\
                             habgcvEtT/LYJEOoSaUoAYAuU0S5a4i1SLbOCMfDbPCW58ouwBn3WSYRq5FWlt8=\n\
                             -----END ENCRYPTED PRIVATE KEY-----";

    #[test]
    fn keys_with_a_password_need_the_right_one() {
        let error = |password| private_key(ENCRYPTED, password).expect_err("no key").to_string();
        assert!(matches!(private_key(ENCRYPTED, Some("secret")), Ok(PrivateKey::Pkcs8(_))));
        let wrong = "the private key cannot be decrypted: the password is wrong";
        assert_eq!(error(Some("Secret")), wrong);
        assert_eq!(error(None), "the private key is encrypted, but no password is set");
    }

    #[test]
    fn pem_blocks_are_parsed_with_or_without_line_breaks() {
        assert_eq!(certificates(BLOCKS), Ok(vec![vec![1, 2, 3, 4]]));
        assert_eq!(private_key(BLOCKS, None), Ok(PrivateKey::Pkcs8(vec![5])));
        let one_line = BLOCKS.replace(['\r', '\n'], " ");
        assert_eq!(certificates(&one_line), Ok(vec![vec![1, 2, 3, 4]]));
    }

    #[test]
    fn errors_name_the_problem() {
        let error = |text: &str| certificates(text).expect_err(text).to_string();
        assert_eq!(error("x"), "not in PEM format: no -----BEGIN line found");
        let key = "-----BEGIN RSA PRIVATE KEY-----\nBQ==\n-----END RSA PRIVATE KEY-----";
        assert_eq!(error(key), "expected a certificate, but found RSA PRIVATE KEY");
        let cut = BLOCKS.get(..60).expect("a part");
        assert_eq!(error(cut), "PEM block 1 (CERTIFICATE) is truncated: it has no -----END line");
        let damaged = BLOCKS.replace("BA==", "B");
        assert_eq!(error(&damaged), "PEM block 1 (CERTIFICATE) is not valid Base64");
        let twice = format!("{BLOCKS}\n{BLOCKS}");
        assert_eq!(private_key(&twice, None), Err(InvalidPem::ManyKeys(2)));
    }
}
