// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `StreamsGroupTopologyDescriptionUpdateRequest` schema. Versions: 0. Flexible versions: 0+.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `StreamsGroupTopologyDescriptionUpdateRequest` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct StreamsGroupTopologyDescriptionUpdateRequest {
    /// This field is encoded in schema versions 0.
    pub group_id: Str,
    /// This field is encoded in schema versions 0.
    pub member_id: Str,
    /// This field is encoded in schema versions 0.
    pub topology_epoch: i32,
    /// This field is encoded in schema versions 0.
    pub topology_description: TopologyDescription,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for StreamsGroupTopologyDescriptionUpdateRequest {
    const NAME: &'static str = "StreamsGroupTopologyDescriptionUpdateRequest";
    const KEY: Option<i16> = Some(93);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for StreamsGroupTopologyDescriptionUpdateRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.string(&self.group_id, true, "StreamsGroupTopologyDescriptionUpdateRequest.GroupId")?;
        out.string(&self.member_id, true, "StreamsGroupTopologyDescriptionUpdateRequest.MemberId")?;
        out.i32(self.topology_epoch);
        self.topology_description.encode(out, version)?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            true,
            "StreamsGroupTopologyDescriptionUpdateRequest",
            version,
        )
    }
}

impl Decode for StreamsGroupTopologyDescriptionUpdateRequest {
    const MIN_LENGTH: usize = 10;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            group_id: input.string(true, "StreamsGroupTopologyDescriptionUpdateRequest.GroupId")?,
            member_id: input
                .string(true, "StreamsGroupTopologyDescriptionUpdateRequest.MemberId")?,
            topology_epoch: input.i32()?,
            topology_description: TopologyDescription::decode(input, version)?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `TopologyDescription` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopologyDescription {
    /// This field is encoded in schema versions 0.
    pub subtopologies: Vec<TopologyDescriptionSubtopology>,
    /// This field is encoded in schema versions 0.
    pub global_stores: Vec<TopologyDescriptionGlobalStore>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TopologyDescription {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.structs(&self.subtopologies, version, true, "TopologyDescription.Subtopologies")?;
        out.structs(&self.global_stores, version, true, "TopologyDescription.GlobalStores")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "TopologyDescription", version)
    }
}

impl Decode for TopologyDescription {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            subtopologies: input.structs(version, true, "TopologyDescription.Subtopologies")?,
            global_stores: input.structs(version, true, "TopologyDescription.GlobalStores")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `TopologyDescriptionSubtopology` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopologyDescriptionSubtopology {
    /// This field is encoded in schema versions 0.
    pub subtopology_id: Str,
    /// This field is encoded in schema versions 0.
    pub nodes: Vec<TopologyDescriptionNode>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TopologyDescriptionSubtopology {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.string(&self.subtopology_id, true, "TopologyDescriptionSubtopology.SubtopologyId")?;
        out.structs(&self.nodes, version, true, "TopologyDescriptionSubtopology.Nodes")?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            true,
            "TopologyDescriptionSubtopology",
            version,
        )
    }
}

impl Decode for TopologyDescriptionSubtopology {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            subtopology_id: input.string(true, "TopologyDescriptionSubtopology.SubtopologyId")?,
            nodes: input.structs(version, true, "TopologyDescriptionSubtopology.Nodes")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `TopologyDescriptionNode` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopologyDescriptionNode {
    /// This field is encoded in schema versions 0.
    pub name: Str,
    /// This field is encoded in schema versions 0.
    pub node_type: i8,
    /// This field is encoded in schema versions 0.
    pub source_topics: Vec<Str>,
    /// This field is encoded in schema versions 0, may be null in versions 0, defaults to null.
    pub sink_topic: Option<Str>,
    /// This field is encoded in schema versions 0.
    pub stores: Vec<Str>,
    /// This field is encoded in schema versions 0.
    pub successors: Vec<Str>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TopologyDescriptionNode {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.string(&self.name, true, "TopologyDescriptionNode.Name")?;
        out.i8(self.node_type);
        out.strings(&self.source_topics, true, "TopologyDescriptionNode.SourceTopics")?;
        out.string_or_null(
            self.sink_topic.as_ref(),
            true,
            true,
            "TopologyDescriptionNode.SinkTopic",
        )?;
        out.strings(&self.stores, true, "TopologyDescriptionNode.Stores")?;
        out.strings(&self.successors, true, "TopologyDescriptionNode.Successors")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "TopologyDescriptionNode", version)
    }
}

impl Decode for TopologyDescriptionNode {
    const MIN_LENGTH: usize = 7;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            name: input.string(true, "TopologyDescriptionNode.Name")?,
            node_type: input.i8()?,
            source_topics: input.strings(true, "TopologyDescriptionNode.SourceTopics")?,
            sink_topic: input.string_or_null(true, true, "TopologyDescriptionNode.SinkTopic")?,
            stores: input.strings(true, "TopologyDescriptionNode.Stores")?,
            successors: input.strings(true, "TopologyDescriptionNode.Successors")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `TopologyDescriptionGlobalStore` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopologyDescriptionGlobalStore {
    /// This field is encoded in schema versions 0.
    pub source: TopologyDescriptionNode,
    /// This field is encoded in schema versions 0.
    pub processor: TopologyDescriptionNode,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TopologyDescriptionGlobalStore {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        self.source.encode(out, version)?;
        self.processor.encode(out, version)?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            true,
            "TopologyDescriptionGlobalStore",
            version,
        )
    }
}

impl Decode for TopologyDescriptionGlobalStore {
    const MIN_LENGTH: usize = 15;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            source: TopologyDescriptionNode::decode(input, version)?,
            processor: TopologyDescriptionNode::decode(input, version)?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}
