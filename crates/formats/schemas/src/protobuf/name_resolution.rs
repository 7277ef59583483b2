//! Protobuf type name resolution, file validation and normalization.

use super::parse::NUMBER_MAX;
use super::{
    Constant, Definition, Enum, Extend, Field, FieldType, File, Message, Reserved, Value,
    is_scalar, json_name,
};
use crate::SchemaError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// The field numbers reserved for the Protobuf implementation.
const IMPLEMENTATION_RESERVED: std::ops::RangeInclusive<i32> = 19_000..=19_999;

/// The definitions of a file and its imports by full name, without a leading dot. Nested types have
/// their own entries, and are left out of their parents.
#[derive(Debug, Default)]
pub(super) struct Names(BTreeMap<String, (Definition, OnceLock<FieldPositions>)>);

/// The position of each field in [`Message::all_fields`], by its name and by its JSON name.
type FieldPositions = BTreeMap<String, usize>;

/// The definition that a type name resolves to.
#[derive(Clone, Copy, Debug)]
pub(super) enum ResolvedType<'a> {
    Message(&'a Message),
    Enum,
}

/// The key and value types of a map field, and the scope in which they are resolved.
pub(super) struct MapType<'a> {
    pub(super) key: &'a str,
    pub(super) value: &'a str,
    pub(super) scope: String,
}

impl Names {
    pub(super) fn new<'a>(file: &'a File, others: impl Iterator<Item = &'a File>) -> Self {
        let mut names = Self::default();
        for file in others.chain([file]) {
            names.add(file.package.as_deref().unwrap_or_default(), file.types.clone());
        }
        names
    }

    fn add(&mut self, scope: &str, types: Vec<Definition>) {
        for mut definition in types {
            let full = match &mut definition {
                Definition::Message(message) => {
                    let full = within(scope, &message.name);
                    self.add(&full, std::mem::take(&mut message.types));
                    full
                }
                Definition::Enum(definition) => within(scope, &definition.name),
            };
            self.0.insert(full, (definition, OnceLock::new()));
        }
    }

    /// Looks up a Protobuf message or enum by its full name.
    pub(super) fn get(&self, full: &str) -> Option<ResolvedType<'_>> {
        Some(match &self.0.get(full)?.0 {
            Definition::Message(message) => ResolvedType::Message(message),
            Definition::Enum(_) => ResolvedType::Enum,
        })
    }

    /// The field of the message `full` that has the name `key`, or else that JSON name, with its
    /// position in [`Message::all_fields`].
    pub(super) fn field(&self, full: &str, key: &str) -> Option<(usize, &Field)> {
        let (Definition::Message(message), positions) = self.0.get(full)? else { return None };
        let positions = positions.get_or_init(|| {
            let fields = || message.all_fields().enumerate();
            let names = fields().map(|(position, it)| (it.name.clone(), position));
            let json_names = fields().filter_map(|(position, it)| Some((json_name(it)?, position)));
            let mut positions = FieldPositions::new();
            for (name, position) in names.chain(json_names) {
                positions.entry(name).or_insert(position);
            }
            positions
        });

        let position = *positions.get(key)?;
        Some((position, message.all_fields().nth(position)?))
    }

    fn constants(&self, full: &str) -> &[Constant] {
        match self.0.get(full) {
            Some((Definition::Enum(definition), _)) => &definition.constants,
            _ => &[],
        }
    }

    /// Returns the name of the constant with value `number` in the Protobuf enum whose full name is
    /// `full`.
    pub(super) fn constant(&self, full: &str, number: i32) -> Option<&str> {
        let mut constants = self.constants(full).iter();
        constants.find(|constant| constant.number == number).map(|constant| constant.name.as_str())
    }

    /// Returns the value of the constant `name` in the Protobuf enum whose full name is `full`.
    pub(super) fn number(&self, full: &str, name: &str) -> Option<i32> {
        let mut constants = self.constants(full).iter();
        constants.find(|constant| constant.name == name).map(|constant| constant.number)
    }

    /// Returns the key and value types of a Protobuf map field, whether it is declared with `map`
    /// or as a repeated entry message.
    pub(super) fn map_type<'a>(&'a self, field: &'a Field, scope: &str) -> Option<MapType<'a>> {
        match &field.of {
            FieldType::Map(key, value) => Some(MapType { key, value, scope: scope.to_owned() }),
            FieldType::Plain(name) if field.label == Some(super::Label::Repeated) => {
                let (scope, ResolvedType::Message(entry)) = self.find(name, scope)? else {
                    return None;
                };
                entry.map_entry().map(|(key, value)| MapType { key, value, scope })
            }
            FieldType::Plain(_) | FieldType::Group(_) => None,
        }
    }

    /// Resolves `name` from `scope`, innermost scope first. Returns the full name and the
    /// definition.
    pub(super) fn find(&self, name: &str, scope: &str) -> Option<(String, ResolvedType<'_>)> {
        if let Some(full) = name.strip_prefix('.') {
            return Some((full.to_owned(), self.get(full)?));
        }
        let mut scope = scope;
        loop {
            let full = within(scope, name);
            if let Some(known) = self.get(&full) {
                return Some((full, known));
            }
            if scope.is_empty() {
                return None;
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }

    /// Rejects files that `protoc` would reject.
    pub(super) fn check(&self, file: &File) -> Result<(), SchemaError> {
        let scope = file.package.as_deref().unwrap_or_default();
        let is_proto3 = file.syntax.as_deref() == Some("proto3");
        check_definitions(&file.types, scope)?;
        self.check_types(&file.types, scope, is_proto3)?;
        for extend in &file.extends {
            self.check_extend(extend, scope)?;
        }
        for service in &file.services {
            for method in &service.methods {
                for name in [&method.input_type, &method.output_type] {
                    let path = format!("{}.{}", service.name, method.name);
                    if !matches!(self.find(name, scope), Some((_, ResolvedType::Message(_)))) {
                        return Err(SchemaError::new(
                            &path,
                            format!("unknown message type {name}"),
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    fn check_types(
        &self,
        types: &[Definition],
        scope: &str,
        is_proto3: bool,
    ) -> Result<(), SchemaError> {
        for definition in types {
            match definition {
                Definition::Message(message) => {
                    let full = within(scope, &message.name);
                    self.check_message(message, &full, is_proto3)?;
                    check_definitions(&message.types, &full)?;
                    self.check_types(&message.types, &full, is_proto3)?;
                }
                Definition::Enum(found) => check_enum(found, scope, is_proto3)?,
            }
        }
        Ok(())
    }

    fn check_message(
        &self,
        message: &Message,
        full: &str,
        is_proto3: bool,
    ) -> Result<(), SchemaError> {
        let mut numbers = BTreeMap::new();
        let mut names = BTreeSet::new();
        let oneofs = message.oneofs.iter().map(|oneof| &oneof.name);
        for name in message.all_fields().map(|field| &field.name).chain(oneofs) {
            if !names.insert(name) {
                let path = format!("{full}.{name}");
                return Err(SchemaError::new(&path, "duplicate field or oneof name"));
            }
        }
        for field in message.all_fields() {
            let path = format!("{full}.{}", field.name);
            let error = |reason: String| Err(SchemaError::new(&path, reason));
            let number = field.number;
            if !(1..=NUMBER_MAX).contains(&number) || IMPLEMENTATION_RESERVED.contains(&number) {
                return error(format!(
                    "invalid field number {number}: use 1 to {NUMBER_MAX}, except 19000 to 19999"
                ));
            }
            if let Some(other) = numbers.insert(number, &field.name) {
                return error(format!("field number {number} is already used by {other}"));
            }
            let is_kept = message.reserved.iter().flatten().any(|one| match one {
                Reserved::Numbers(first, last) => (*first..=*last).contains(&number),
                Reserved::Name(name) => *name == field.name,
            });
            if is_kept {
                return error("the name or the number is reserved".to_owned());
            }
            if is_proto3 && field.label == Some(super::Label::Required) {
                return error("proto3 has no required fields".to_owned());
            }
            self.check_field(field, full, &path)?;
        }
        message.extends.iter().try_for_each(|extend| self.check_extend(extend, full))
    }

    fn check_field(&self, field: &Field, scope: &str, path: &str) -> Result<(), SchemaError> {
        let of = match &field.of {
            FieldType::Plain(of) => of,
            FieldType::Map(key, value) => {
                if !super::is_map_key(key) {
                    return Err(SchemaError::new(path, format!("{key} cannot be a map key")));
                }
                value
            }
            FieldType::Group(_) => return Ok(()),
        };
        if is_scalar(of) || self.find(of, scope).is_some() {
            return Ok(());
        }
        Err(SchemaError::new(path, format!("unknown type {of}; define or import it")))
    }

    fn check_extend(&self, extend: &Extend, scope: &str) -> Result<(), SchemaError> {
        if self.find(&extend.name, scope).is_none() {
            let reason = "unknown message type; define or import it";
            return Err(SchemaError::new(&extend.name, reason));
        }
        for field in &extend.fields {
            self.check_field(field, scope, &format!("{}.{}", extend.name, field.name))?;
        }
        Ok(())
    }

    /// Returns the `.proto` file in normalized form, which is the same for equivalent files.
    pub(super) fn normalized(&self, original: &File) -> File {
        let mut file = self.qualified(original);
        for imports in [&mut file.imports, &mut file.public_imports] {
            imports.sort();
            imports.dedup();
        }
        for method in file.services.iter_mut().flat_map(|service| &mut service.methods) {
            for name in [&mut method.input_type, &mut method.output_type] {
                *name = self.full(name, original.package.as_deref().unwrap_or_default());
            }
        }
        // Stable: several parts of one option keep their order.
        file.visit_options(&mut |options| options.sort_by(|a, b| a.name.cmp(&b.name)));

        // Keep the message order, because message indexes in records depend on it.
        file.extends.iter_mut().for_each(|extend| extend.fields.sort_by_key(|it| it.number));
        file.visit_types(&mut |definition, _| match definition {
            Definition::Message(message) => {
                message.reserved = reserved(&message.reserved);
                message.extensions = reserved(&message.extensions);
                message.field_lists().for_each(|fields| fields.sort_by_key(|it| it.number));
                message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|it| it.number));
            }
            Definition::Enum(choices) => {
                choices.reserved = reserved(&choices.reserved);
                choices.constants.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
            }
        });
        file
    }

    /// Returns a type name as `.package.Name`.
    pub(super) fn full(&self, name: &str, scope: &str) -> String {
        if is_scalar(name) {
            return name.to_owned();
        }
        self.find(name, scope).map_or_else(|| name.to_owned(), |(full, _)| format!(".{full}"))
    }

    /// Returns the file with full names for the types of fields and for extended messages.
    pub(super) fn qualified(&self, original: &File) -> File {
        let qualify = |field: &mut Field, scope: &str| {
            if let FieldType::Plain(name) | FieldType::Map(_, name) = &mut field.of {
                *name = self.full(name, scope);
            }
        };

        let mut file = original.clone();
        let package = original.package.as_deref().unwrap_or_default();
        for extend in &mut file.extends {
            extend.name = self.full(&extend.name, package);
            extend.fields.iter_mut().for_each(|field| qualify(field, package));
        }
        file.visit_types(&mut |definition, outer| {
            let Definition::Message(message) = definition else { return };
            let scope = within(outer, &message.name);
            message.extends.iter_mut().for_each(|it| it.name = self.full(&it.name, &scope));
            message.field_lists().flatten().for_each(|field| qualify(field, &scope));
        });
        file
    }
}

/// Qualifies `name` with `scope`.
pub(super) fn within(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { [scope, ".", name].concat() }
}

fn check_definitions(types: &[Definition], scope: &str) -> Result<(), SchemaError> {
    let mut names = BTreeSet::new();
    for definition in types {
        let name = match definition {
            Definition::Message(message) => &message.name,
            Definition::Enum(found) => &found.name,
        };
        if !names.insert(name) {
            return Err(SchemaError::new(&within(scope, name), "the name is defined twice"));
        }
    }
    Ok(())
}

fn check_enum(found: &Enum, scope: &str, is_proto3: bool) -> Result<(), SchemaError> {
    let path = within(scope, &found.name);
    let error = |reason: String| Err(SchemaError::new(&path, reason));
    let Some(first) = found.constants.first() else {
        return error("an enum needs at least one value".to_owned());
    };
    // Normalization sorts negative constants before the zero.
    let is_sorted = first.number < 0 && found.constants.iter().any(|one| one.number == 0);
    if is_proto3 && first.number != 0 && !is_sorted {
        return error(format!("the first value of a proto3 enum must be 0, not {}", first.number));
    }
    let has_aliases = found
        .options
        .iter()
        .any(|one| one.name == "allow_alias" && one.value == Value::Word("true".to_owned()));
    let (mut numbers, mut names) = (BTreeSet::new(), BTreeSet::new());
    for constant in &found.constants {
        if !names.insert(&constant.name) {
            return error(format!("duplicate enum value {}", constant.name));
        }
        if !numbers.insert(constant.number) && !has_aliases {
            return error(format!(
                "two values have the number {}; set allow_alias to allow that",
                constant.number
            ));
        }
    }
    Ok(())
}

fn reserved(all: &[Vec<Reserved>]) -> Vec<Vec<Reserved>> {
    let (mut numbers, mut names): (Vec<Reserved>, Vec<Reserved>) =
        all.iter().flatten().cloned().partition(|one| matches!(one, Reserved::Numbers(..)));
    numbers.sort();
    names.sort();
    [numbers, names].into_iter().filter(|all| !all.is_empty()).collect()
}
