//! What may change between the versions of a subject, and how it is told when too much did.

use crate::Schema;
use std::fmt;

/// Which versions must be able to read which.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// Anything goes.
    None,
    /// The new version reads what the last one wrote: upgrade consumers first.
    Backward,
    /// The new version reads what any earlier one wrote.
    BackwardTransitive,
    /// The last version reads what the new one writes: upgrade producers first.
    Forward,
    /// Every earlier version reads what the new one writes.
    ForwardTransitive,
    /// Both ways with the last version.
    Full,
    /// Both ways with every earlier version.
    FullTransitive,
}

/// All levels with their names.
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
    /// Reads a name, in capitals or not.
    pub fn parse(name: &str) -> Option<Self> {
        LEVELS.iter().find(|(_, known)| known.eq_ignore_ascii_case(name)).map(|(level, _)| *level)
    }

    /// The name in configurations.
    pub fn name(self) -> &'static str {
        LEVELS.iter().find(|(level, _)| *level == self).map_or("", |(_, name)| name)
    }

    /// All levels.
    pub fn all() -> impl Iterator<Item = Self> {
        LEVELS.iter().map(|(level, _)| *level)
    }

    /// Whether the new version must read what was written.
    pub fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Whether earlier versions must read what will be written.
    pub fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// Whether every earlier version counts, not only the last.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

/// How strictly documents of JSON Schema are held to what they might contain.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Policy {
    /// A property that a schema does not speak of may hold anything.
    #[default]
    Strict,
    /// Nobody writes properties that their schema does not speak of.
    Lenient,
}

/// Who could not read whom.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// The new schema does not read what the earlier one wrote.
    Backward,
    /// The earlier schema does not read what the new one writes.
    Forward,
}

/// A rule that a change breaks. The names of Avro's rules are those of Apache Avro.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// A schema of another format.
    FormatChanged,
    /// The comparison was given up.
    TooComplex,

    /// Avro: types that do not become each other.
    TypeMismatch,
    /// Avro: a record, enum or fixed of another name.
    NameMismatch,
    /// Avro: a fixed type of another size.
    FixedSizeMismatch,
    /// Avro: symbols that readers do not know.
    MissingEnumSymbols,
    /// Avro: a union that lacks a branch.
    MissingUnionBranch,
    /// Avro: a field that is not written and has no default.
    FieldWithoutDefault,

    /// JSON: another type.
    TypeChanged,
    /// JSON: fewer types.
    TypeNarrowed,
    /// JSON: fewer values.
    ValuesNarrowed,
    /// JSON: a bound that excludes more.
    LimitTightened,
    /// JSON: a property named where others were allowed.
    PropertyAdded,
    /// JSON: a property no longer named where others are not allowed.
    PropertyRemoved,
    /// JSON: less is allowed for properties that are not named.
    OtherPropertiesNarrowed,
    /// JSON: a property that must be there now.
    RequiredAdded,
    /// JSON: alternatives that do not cover what was accepted.
    AlternativesNarrowed,
    /// JSON: `not` that excludes more.
    NotExtended,
    /// JSON: another condition.
    ConditionChanged,
    /// JSON: `false` where something was accepted.
    Forbidden,

    /// Protobuf: a message that is gone.
    MessageRemoved,
    /// Protobuf: a field number with another encoding.
    FieldTypeChanged,
    /// Protobuf: a number that was repeated, or is now.
    FieldLabelChanged,
    /// Protobuf: a field that names another message.
    FieldMessageChanged,
    /// Protobuf: a required field that came or went.
    RequiredFieldChanged,
    /// Protobuf: a field that left its oneof.
    OneofFieldRemoved,
    /// Protobuf: fields that became alternatives of each other.
    FieldsMovedToOneof,
}

impl Rule {
    /// The name in answers.
    pub fn name(self) -> &'static str {
        self.about().0
    }

    /// What to do about it.
    pub fn remedy(self) -> &'static str {
        self.about().1
    }

    fn about(self) -> (&'static str, &'static str) {
        match self {
            Self::FormatChanged => (
                "SCHEMA_TYPE_CHANGED",
                "register it under another subject, or set the level to NONE",
            ),
            Self::TooComplex => {
                ("TOO_COMPLEX", "split the schema, or set the level to NONE for it")
            }
            Self::TypeMismatch => (
                "TYPE_MISMATCH",
                "keep the type, or add a field of the new type beside the old one",
            ),
            Self::NameMismatch => ("NAME_MISMATCH", "keep the name"),
            Self::FixedSizeMismatch => ("FIXED_SIZE_MISMATCH", "keep the size, or use bytes"),
            Self::MissingEnumSymbols => {
                ("MISSING_ENUM_SYMBOLS", "keep the symbols, or give the enum a default")
            }
            Self::MissingUnionBranch => ("MISSING_UNION_BRANCH", "keep the branch in the union"),
            Self::FieldWithoutDefault => {
                ("READER_FIELD_MISSING_DEFAULT_VALUE", "give the field a default")
            }
            Self::TypeChanged => ("TYPE_CHANGED", "keep the type, or add a property beside"),
            Self::TypeNarrowed => ("TYPE_NARROWED", "keep every type that was allowed"),
            Self::ValuesNarrowed => ("VALUES_NARROWED", "keep every value that was allowed"),
            Self::LimitTightened => ("LIMIT_TIGHTENED", "keep the limit, or loosen it"),
            Self::PropertyAdded => (
                "PROPERTY_ADDED_TO_OPEN_MODEL",
                "set additionalProperties to false before adding properties, or the compatibility policy to LENIENT",
            ),
            Self::PropertyRemoved => (
                "PROPERTY_REMOVED_FROM_CLOSED_MODEL",
                "keep the property as optional, or allow other properties",
            ),
            Self::OtherPropertiesNarrowed => {
                ("ADDITIONAL_PROPERTIES_NARROWED", "keep what was allowed for other properties")
            }
            Self::RequiredAdded => {
                ("REQUIRED_PROPERTY_ADDED", "make the property optional, or give it a default")
            }
            Self::AlternativesNarrowed => {
                ("ALTERNATIVES_NARROWED", "keep every alternative and add new ones beside")
            }
            Self::NotExtended => ("NOT_EXTENDED", "exclude no more than before"),
            Self::ConditionChanged => ("CONDITION_CHANGED", "keep the condition as it is"),
            Self::Forbidden => ("FORBIDDEN", "allow what was allowed"),
            Self::MessageRemoved => ("MESSAGE_REMOVED", "keep the message, if only as it is"),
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

/// One reason why data would not be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Incompatibility {
    /// The rule that is broken.
    pub rule: Rule,
    /// The place in the reader's schema.
    pub path: String,
    /// What is wrong there.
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

/// A reason with the version and the direction it is about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The place of the earlier schema among those that were given.
    pub earlier: usize,
    /// Who cannot read whom.
    pub direction: Direction,
    /// Why.
    pub incompatibility: Incompatibility,
}

/// Holds a new schema against the earlier ones, oldest first; nothing is found if it may follow.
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
