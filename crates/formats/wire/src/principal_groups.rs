//! Keld's extension to the principal in an Envelope: its groups, in a tagged field that Apache
//! Kafka ignores.

use crate::messages::DefaultPrincipalData;
use crate::{DecodeError, Decoder, EncodeError, Encoder, Str};

/// The number of the tagged field that carries the groups of a forwarded request's principal. It is
/// far above Kafka's own tags, which count up from 0.
const TAG: u32 = 10_000;
const FIELD: &str = "DefaultPrincipalData.Groups";

impl DefaultPrincipalData {
    /// Attaches the principal's group memberships to the principal data of a request that is
    /// forwarded to the controller.
    pub fn set_groups(&mut self, groups: &[String]) -> Result<(), EncodeError> {
        if groups.is_empty() {
            return Ok(());
        }
        let groups: Vec<Str> = groups.iter().map(Str::from).collect();
        let mut out = Encoder::new();
        out.strings(&groups, true, FIELD)?;
        self.unknown_tagged_fields.insert(TAG, out.finish_bytes()?);
        Ok(())
    }

    /// Returns the group memberships of a forwarded request's principal. Only Keld brokers send
    /// them.
    pub fn groups(&self) -> Result<Vec<String>, DecodeError> {
        let Some(groups) = self.unknown_tagged_fields.get(TAG) else { return Ok(Vec::new()) };
        let groups = Decoder::new(groups.clone()).strings(true, FIELD)?;
        Ok(groups.iter().map(ToString::to_string).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decode, Encode};

    #[test]
    fn group_names_with_control_characters_round_trip() {
        let groups = ["staff", "on\ncall\0", ""].map(str::to_owned);
        let mut told = DefaultPrincipalData::default();
        assert_eq!(told.groups().expect("none"), Vec::<String>::new());
        told.set_groups(&groups).expect("encodes");
        let mut out = Encoder::new();
        told.encode(&mut out, 0).expect("encodes");
        let mut input = Decoder::new(out.finish_bytes().expect("no files"));
        let heard = DefaultPrincipalData::decode(&mut input, 0).expect("decodes");
        assert_eq!(heard.groups().expect("decodes"), groups);
        let mut cut = heard;
        cut.unknown_tagged_fields.insert(TAG, bytes::Bytes::from_static(&[9, 1]));
        assert!(cut.groups().is_err());
    }
}
