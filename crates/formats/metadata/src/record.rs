//! Metadata log records and their framing.
//!
//! | field | type |
//! |---|---|
//! | frame version, 1 | unsigned varint |
//! | record type | unsigned varint |
//! | record version | unsigned varint |
//! | record | defined by the type's schema |

use bytes::Bytes;
use keld_wire::metadata_records as wire;
use keld_wire::{Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message};

/// A metadata record could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum RecordFrameError {
    /// The metadata record's frame version is not 1. The frame version is the number that precedes
    /// the record's type and schema version.
    #[error("metadata record has frame version {version}, only 1 is known")]
    FrameVersion {
        /// The unsupported frame version at the start of the metadata record.
        version: u32,
    },
    /// The record type is unknown to this release.
    #[error("metadata record has the unknown type {record_type}")]
    UnknownType {
        /// The unknown numeric type of the metadata record.
        record_type: u32,
    },
    /// The record version is unknown to this release.
    #[error("metadata record of type {record_type} has the unknown version {version}")]
    UnknownVersion {
        /// The record type.
        record_type: u32,
        /// The unknown schema version of the metadata record.
        version: u32,
    },
    /// Extra bytes follow the record.
    #[error("metadata record of type {record_type} is followed by {length} more bytes")]
    Trailing {
        /// The record type.
        record_type: u32,
        /// The number of extra bytes after the end of the metadata record.
        length: usize,
    },
    /// The body of the metadata record does not match its schema.
    #[error(transparent)]
    Body(#[from] DecodeError),
}

/// A metadata record with the schema version it is encoded in.
#[derive(Clone, PartialEq, Debug)]
pub struct VersionedRecord {
    /// The metadata record.
    pub record: MetadataRecord,
    /// The record's schema version.
    pub version: i16,
}

macro_rules! metadata_records {
    ($($(#[$doc:meta])* $name:ident($message:ident)),* $(,)?) => {
        /// A record of the metadata log.
        #[derive(Clone, PartialEq, Debug)]
        pub enum MetadataRecord {
            $($(#[$doc])* $name(wire::$message),)*
        }

        impl MetadataRecord {
            /// The record's numeric type.
            pub fn record_type(&self) -> i16 {
                match self {
                    $(Self::$name(_) => wire::$message::KEY.unwrap_or(-1),)*
                }
            }

            fn encode_body(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
                match self {
                    $(Self::$name(record) => record.encode(out, version),)*
                }
            }

            fn decode_body(
                record_type: u32,
                wide_version: u32,
                input: &mut Decoder,
            ) -> Result<(Self, i16), RecordFrameError> {
                let unknown =
                    || RecordFrameError::UnknownVersion { record_type, version: wide_version };
                let version = i16::try_from(wide_version).map_err(|_| unknown())?;
                let key = i16::try_from(record_type)
                    .map_err(|_| RecordFrameError::UnknownType { record_type })?;
                $(
                    if wire::$message::KEY == Some(key) {
                        if !wire::$message::VALID_VERSIONS.contains(version) {
                            return Err(unknown());
                        }
                        let record = wire::$message::decode(input, version)?;
                        return Ok((Self::$name(record), version));
                    }
                )*
                Err(RecordFrameError::UnknownType { record_type })
            }
        }

        $(impl From<wire::$message> for MetadataRecord {
            fn from(record: wire::$message) -> Self {
                Self::$name(record)
            }
        })*
    };
}

metadata_records! {
    /// Type 0: registers a broker.
    RegisterBroker(RegisterBrokerRecord),
    /// Type 1: unregisters a broker.
    UnregisterBroker(UnregisterBrokerRecord),
    /// Type 2: creates a topic.
    Topic(TopicRecord),
    /// Type 3: creates a partition.
    Partition(PartitionRecord),
    /// Type 4: sets a config, or removes it if the value is null.
    Config(ConfigRecord),
    /// Type 5: changes a partition's leader, ISR or replicas.
    PartitionChange(PartitionChangeRecord),
    /// Type 7: fences a broker (legacy).
    FenceBroker(FenceBrokerRecord),
    /// Type 8: unfences a broker (legacy).
    UnfenceBroker(UnfenceBrokerRecord),
    /// Type 9: deletes a topic.
    RemoveTopic(RemoveTopicRecord),
    /// Type 10: creates or updates a delegation token.
    DelegationToken(DelegationTokenRecord),
    /// Type 11: sets a SCRAM credential.
    UserScramCredential(UserScramCredentialRecord),
    /// Type 12: finalizes a feature level.
    FeatureLevel(FeatureLevelRecord),
    /// Type 14: sets or removes a client quota.
    ClientQuota(ClientQuotaRecord),
    /// Type 15: allocates a block of producer IDs.
    ProducerIds(ProducerIdsRecord),
    /// Type 17: changes a broker's registration.
    BrokerRegistrationChange(BrokerRegistrationChangeRecord),
    /// Type 18: creates an ACL.
    AccessControlEntry(AccessControlEntryRecord),
    /// Type 19: removes an ACL.
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord),
    /// Type 20: changes nothing and only advances the log.
    NoOp(NoOpRecord),
    /// Type 21: records the state of the ZooKeeper migration.
    ZkMigrationState(ZkMigrationStateRecord),
    /// Type 22: removes a SCRAM credential.
    RemoveUserScramCredential(RemoveUserScramCredentialRecord),
    /// Type 23: begins a metadata transaction.
    BeginTransaction(BeginTransactionRecord),
    /// Type 24: commits a metadata transaction.
    EndTransaction(EndTransactionRecord),
    /// Type 25: aborts a metadata transaction.
    AbortTransaction(AbortTransactionRecord),
    /// Type 26: removes a delegation token.
    RemoveDelegationToken(RemoveDelegationTokenRecord),
    /// Type 27: registers a controller.
    RegisterController(RegisterControllerRecord),
    /// Type 28: clears the ELR of one topic or all topics.
    ClearElr(ClearElrRecord),
    /// Type 29: unregisters a controller.
    UnregisterController(UnregisterControllerRecord),
}

impl MetadataRecord {
    /// Pairs the record with the schema version to encode it in.
    pub fn at(self, version: i16) -> VersionedRecord {
        VersionedRecord { record: self, version }
    }
}

impl VersionedRecord {
    /// Encodes the metadata record, preceded by its frame version, type and schema version, as the
    /// value of a log record.
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        let mut out = Encoder::new();
        out.unsigned_varint(1);
        out.unsigned_varint(u32::from(self.record.record_type().unsigned_abs()));
        out.unsigned_varint(u32::from(self.version.unsigned_abs()));
        self.record.encode_body(&mut out, self.version)?;
        out.finish_bytes()
    }

    /// Decodes a metadata record from the value of a log record.
    pub fn decode(bytes: &Bytes) -> Result<Self, RecordFrameError> {
        let mut input = Decoder::new(bytes.clone());
        let frame_version = input.unsigned_varint()?;
        if frame_version != 1 {
            return Err(RecordFrameError::FrameVersion { version: frame_version });
        }
        let record_type = input.unsigned_varint()?;
        let version = input.unsigned_varint()?;
        let (record, version) = MetadataRecord::decode_body(record_type, version, &mut input)?;
        if input.remaining() > 0 {
            return Err(RecordFrameError::Trailing { record_type, length: input.remaining() });
        }
        Ok(Self { record, version })
    }
}
