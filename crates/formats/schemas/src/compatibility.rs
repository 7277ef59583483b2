//! Compatibility levels, the rules that a schema change can violate, and the check across versions.

use crate::Schema;
use std::fmt;

/// A Schema Registry compatibility level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// No compatibility check.
    None,
    /// The new schema can read data written with the latest version. Upgrade consumers first.
    Backward,
    /// The new schema can read data written with any earlier version.
    BackwardTransitive,
    /// The latest version can read data written with the new schema. Upgrade producers first.
    Forward,
    /// Every earlier version can read data written with the new schema.
    ForwardTransitive,
    /// Backward and forward compatible with the latest version.
    Full,
    /// Backward and forward compatible with every earlier version.
    FullTransitive,
}

/// All Schema Registry compatibility levels with their names.
const LEVELS: [(Level, &str); 7] = [
    (Level::None, "NONE"),
    (Level::Backward, "BACKWARD"),
    (Level::BackwardTransitive, "BACKWARD_TRANSITIVE"),
    (Level::Forward, "FORWARD"),
    (Level::ForwardTransitive, "FORWARD_TRANSITIVE"),
    (Level::Full, "FULL"),
    (Level::FullTransitive, "FULL_TRANSITIVE"),
];

impl Level {
    /// Parses the name of a Schema Registry compatibility level, ignoring case.
    pub fn parse(name: &str) -> Option<Self> {
        LEVELS.iter().find(|(_, known)| known.eq_ignore_ascii_case(name)).map(|(level, _)| *level)
    }

    /// Returns the level's name, such as `BACKWARD`.
    pub fn name(self) -> &'static str {
        LEVELS.iter().find(|(level, _)| *level == self).map_or("", |(_, name)| name)
    }

    /// Returns every Schema Registry compatibility level.
    pub fn all() -> impl Iterator<Item = Self> {
        LEVELS.iter().map(|(level, _)| *level)
    }

    /// Whether the new schema must be able to read old data.
    pub fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Whether earlier versions must be able to read new data.
    pub fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// Whether all earlier versions are checked, not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

/// The JSON Schema compatibility policy for undeclared properties.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Policy {
    /// The JSON Schema compatibility check assumes that existing data may hold any value in a
    /// property that its schema does not declare.
    #[default]
    Strict,
    /// The JSON Schema compatibility check assumes that producers never write properties that their
    /// schema does not declare.
    Lenient,
}

/// The direction in which a compatibility check failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// The new schema cannot read data written with the earlier one.
    Backward,
    /// The earlier schema cannot read data written with the new one.
    Forward,
}

/// A compatibility rule that a schema change violates. Avro rules use Apache Avro's names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// The two schemas have different formats, such as Avro and Protobuf.
    FormatChanged,
    /// The compatibility check of the two schemas exceeded its depth or step limit.
    TooComplex,

    /// Avro: the writer's type cannot be promoted to the reader's.
    TypeMismatch,
    /// Avro: a record, enum or fixed type has a different name.
    NameMismatch,
    /// Avro: a fixed type has a different size.
    FixedSizeMismatch,
    /// Avro: a decimal has another precision or scale, or a count is another kind of time.
    LogicalTypeMismatch,
    /// Avro: the reader's enum lacks some of the writer's symbols.
    MissingEnumSymbols,
    /// Avro: the reader's union has no branch for a writer's type.
    MissingUnionBranch,
    /// Avro: a reader's field is missing from the writer and has no default.
    FieldWithoutDefault,

    /// JSON Schema: the `type` of a value changed.
    TypeChanged,
    /// JSON Schema: the reader's schema allows fewer types than the writer's.
    TypeNarrowed,
    /// JSON Schema: the reader's schema allows fewer values than the writer's.
    ValuesNarrowed,
    /// JSON Schema: a limit, such as `maximum` or `minItems`, became stricter.
    LimitTightened,
    /// JSON Schema: a property was added to an object that allowed undeclared properties (an open
    /// content model).
    PropertyAdded,
    /// JSON Schema: a property was removed from an object that forbids undeclared properties (a
    /// closed content model).
    PropertyRemoved,
    /// JSON Schema: the schema for additional properties became stricter.
    OtherPropertiesNarrowed,
    /// JSON Schema: a property became required.
    RequiredAdded,
    /// JSON Schema: `anyOf` or `oneOf` no longer covers all previously valid values.
    AlternativesNarrowed,
    /// JSON Schema: `not` excludes more values.
    NotExtended,
    /// JSON Schema: an `if`, `then` or `else` was added or changed.
    ConditionChanged,
    /// JSON Schema: a schema that accepted values became `false`, which accepts none.
    Forbidden,

    /// Protobuf: a message was removed.
    MessageRemoved,
    /// Protobuf: a field's wire encoding changed.
    FieldTypeChanged,
    /// Protobuf: a numeric field changed between singular and repeated.
    FieldLabelChanged,
    /// Protobuf: a field's message type changed.
    FieldMessageChanged,
    /// Protobuf: a required field was added or removed.
    RequiredFieldChanged,
    /// Protobuf: a field was removed from a oneof.
    OneofFieldRemoved,
    /// Protobuf: existing fields were moved into a oneof.
    FieldsMovedToOneof,
}

impl Rule {
    /// Returns the compatibility rule's name in Schema Registry API responses.
    pub fn name(self) -> &'static str {
        self.about().0
    }

    /// Returns advice on how to make the change compatible.
    pub fn remedy(self) -> &'static str {
        self.about().1
    }

    fn about(self) -> (&'static str, &'static str) {
        match self {
            Self::FormatChanged => (
                "SCHEMA_TYPE_CHANGED",
                "use another subject, or set the compatibility level to NONE",
            ),
            Self::TooComplex => {
                ("TOO_COMPLEX", "split the schema, or set the compatibility level to NONE")
            }
            Self::TypeMismatch => {
                ("TYPE_MISMATCH", "keep the type, or add a new field with the new type")
            }
            Self::NameMismatch => ("NAME_MISMATCH", "keep the name"),
            Self::FixedSizeMismatch => ("FIXED_SIZE_MISMATCH", "keep the size, or use bytes"),
            Self::LogicalTypeMismatch => (
                "LOGICAL_TYPE_MISMATCH",
                "keep the logical type, or add a new field with the new one",
            ),
            Self::MissingEnumSymbols => {
                ("MISSING_ENUM_SYMBOLS", "keep the symbols, or give the enum a default")
            }
            Self::MissingUnionBranch => ("MISSING_UNION_BRANCH", "keep the branch in the union"),
            Self::FieldWithoutDefault => {
                ("READER_FIELD_MISSING_DEFAULT_VALUE", "give the field a default")
            }
            Self::TypeChanged => ("TYPE_CHANGED", "keep the type, or add a new property"),
            Self::TypeNarrowed => ("TYPE_NARROWED", "keep every type that was allowed"),
            Self::ValuesNarrowed => ("VALUES_NARROWED", "keep every value that was allowed"),
            Self::LimitTightened => ("LIMIT_TIGHTENED", "keep the limit, or loosen it"),
            Self::PropertyAdded => (
                "PROPERTY_ADDED_TO_OPEN_MODEL",
                "set additionalProperties to false before adding properties, or the compatibility policy to LENIENT",
            ),
            Self::PropertyRemoved => (
                "PROPERTY_REMOVED_FROM_CLOSED_MODEL",
                "keep the property as optional, or allow additional properties",
            ),
            Self::OtherPropertiesNarrowed => (
                "ADDITIONAL_PROPERTIES_NARROWED",
                "keep additionalProperties and patternProperties at least as permissive",
            ),
            Self::RequiredAdded => {
                ("REQUIRED_PROPERTY_ADDED", "make the property optional, or give it a default")
            }
            Self::AlternativesNarrowed => {
                ("ALTERNATIVES_NARROWED", "keep every existing alternative")
            }
            Self::NotExtended => ("NOT_EXTENDED", "do not exclude more values"),
            Self::ConditionChanged => ("CONDITION_CHANGED", "keep the condition as it is"),
            Self::Forbidden => ("FORBIDDEN", "keep accepting the values that were valid"),
            Self::MessageRemoved => ("MESSAGE_REMOVED", "keep the message type"),
            Self::FieldTypeChanged => {
                ("FIELD_TYPE_CHANGED", "keep the type, or add a field with a new number")
            }
            Self::FieldLabelChanged => {
                ("FIELD_LABEL_CHANGED", "keep the label, or add a field with a new number")
            }
            Self::FieldMessageChanged => {
                ("FIELD_MESSAGE_CHANGED", "keep the message, or add a field with a new number")
            }
            Self::RequiredFieldChanged => {
                ("REQUIRED_FIELD_CHANGED", "make new fields optional, and keep required ones")
            }
            Self::OneofFieldRemoved => ("ONEOF_FIELD_REMOVED", "keep the field in its oneof"),
            Self::FieldsMovedToOneof => (
                "FIELDS_MOVED_TO_ONEOF",
                "leave the fields where they are, or move a single one into a new oneof",
            ),
        }
    }
}

/// One reason why a reader schema cannot read a writer schema's data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Incompatibility {
    /// The rule that is broken.
    pub rule: Rule,
    /// The location of the incompatibility in the reader's schema.
    pub path: String,
    /// A human-readable description of the incompatibility.
    pub reason: String,
}

impl Incompatibility {
    pub(crate) fn new(rule: Rule, path: &str, reason: impl Into<String>) -> Self {
        Self { rule, path: path.to_owned(), reason: reason.into() }
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, path, reason } = self;
        let path = if path.is_empty() { "the schema" } else { path };
        write!(f, "{path}: {reason} ({}); {}", rule.name(), rule.remedy())
    }
}

/// An incompatibility, with the earlier version and the direction that it concerns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The index of the conflicting schema in the `earlier` argument of [`check`].
    pub earlier: usize,
    /// The direction, backward or forward, in which the compatibility check failed.
    pub direction: Direction,
    /// The violated rule and its location.
    pub incompatibility: Incompatibility,
}

/// Checks a new schema against earlier versions, given oldest first. An empty result means
/// compatible.
pub fn check(new: &Schema, earlier: &[&Schema], level: Level, policy: Policy) -> Vec<Finding> {
    let first = if level.is_transitive() { 0 } else { earlier.len().saturating_sub(1) };
    let mut findings = Vec::new();
    for (place, old) in earlier.iter().enumerate().skip(first).rev() {
        let directions = [
            (level.is_backward(), Direction::Backward, new, *old),
            (level.is_forward(), Direction::Forward, *old, new),
        ];
        for (is_asked, direction, reader, writer) in directions {
            if !is_asked {
                continue;
            }
            let found = reader.incompatibilities(writer, policy);
            findings.extend(found.into_iter().map(|incompatibility| Finding {
                earlier: place,
                direction,
                incompatibility,
            }));
        }
    }
    findings
}
