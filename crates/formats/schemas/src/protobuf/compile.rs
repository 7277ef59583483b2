//! Compiles a parsed file and its imports to descriptors with `protox`.
//!
//! Registries accept files that `protoc` rejects: fields without a label, options without an import,
//! types from indirect imports. Each file is therefore printed in a strict spelling first. The
//! printed text is as shallow as the parser's limits allow, which bounds the compiler's recursion.

use super::name_resolution::Names;
use super::{
    Definition, Extend, Field, FieldType, File, Import, Label, ProtoOption, Value, print_schema,
    tags, well_known_types,
};
use crate::SchemaError;
use prost_reflect::FileDescriptor;
use protox::file::{FileResolver, GoogleFileResolver};
use std::collections::{BTreeMap, BTreeSet};

/// The file name that schema registries give the schema's own `.proto` file in the descriptors they
/// serve.
const ROOT: &str = "default";

/// The name of a generated `.proto` file that imports all others, dependencies first, so that the
/// compiler never follows a deep import chain.
const INDEX: &str = "keld/index.proto";

/// The Protobuf options that affect the wire format or the JSON mapping.
const ESSENTIAL_OPTIONS: [&str; 4] = ["json_name", "packed", "allow_alias", "map_entry"];

/// The maximum number of dots in an option's name. Each can add a level to the compiler's recursion.
const OPTION_NAME_DOTS_MAX: usize = 32;

/// Compiles the `.proto` file `file` to a descriptor. If that fails, tries again without any
/// options except Confluent's tags and those in `ESSENTIAL_OPTIONS`.
pub(super) fn compile(
    file: &File,
    imports: &[Import],
    names: &Names,
) -> Result<FileDescriptor, SchemaError> {
    let mut extensions = BTreeSet::new();
    let meta = well_known_types::file(well_known_types::META);
    for file in imports.iter().map(|import| &*import.file).chain([file]).chain(meta.as_deref()) {
        collect_extensions(&file.extends, &file.types, &mut extensions);
    }
    let attempt = |is_minimal| {
        let rewriter = Rewriter {
            names,
            extensions: &extensions,
            is_minimal,
            uses_meta: false,
            is_proto3: false,
        };
        compile_with(file, imports, rewriter)
    };
    attempt(false).or_else(|_| attempt(true))
}

fn compile_with(
    file: &File,
    imports: &[Import],
    rewriter: Rewriter<'_>,
) -> Result<FileDescriptor, SchemaError> {
    let is_builtin = |path: &str| well_known_types::file(path).is_some();
    let mut visible: Vec<String> =
        imports.iter().map(|import| import.path.clone()).filter(|path| is_builtin(path)).collect();
    let mut index = File { imports: vec![well_known_types::META.to_owned()], ..File::default() };
    let mut sources = BTreeMap::new();
    let files = imports.iter().map(|import| (import.path.as_str(), &*import.file));
    for (path, file) in files.chain([(ROOT, file)]) {
        let mut strict = rewriter.rewrite(file);
        if !is_builtin(path) {
            if rewriter.is_minimal {
                strict.imports.extend(visible.iter().cloned());
            }
            visible.push(path.to_owned());
        }
        remove_duplicate_imports(&mut strict);
        sources.insert(path.to_owned(), print_schema::text(&strict));
        index.imports.push(path.to_owned());
    }
    if let Some(meta) = well_known_types::file(well_known_types::META) {
        sources
            .entry(well_known_types::META.to_owned())
            .or_insert_with(|| print_schema::text(&meta));
    }
    remove_duplicate_imports(&mut index);
    sources.insert(INDEX.to_owned(), print_schema::text(&index));
    let mut compiler = protox::Compiler::with_file_resolver(Sources(sources));
    let invalid =
        |reason: String| SchemaError::new("", format!("cannot compile the file: {reason}"));
    compiler.open_file(INDEX).map_err(|error| invalid(error.to_string()))?;
    let root = compiler.descriptor_pool().get_file_by_name(ROOT);
    root.ok_or_else(|| invalid("it has no descriptor".to_owned()))
}

fn remove_duplicate_imports(file: &mut File) {
    let mut seen = BTreeSet::new();
    file.public_imports.retain(|path| seen.insert(path.clone()));
    file.imports.retain(|path| seen.insert(path.clone()));
}

/// Collects the simple names of all extension fields.
fn collect_extensions(extends: &[Extend], types: &[Definition], found: &mut BTreeSet<String>) {
    found.extend(extends.iter().flat_map(|extend| &extend.fields).map(|field| field.name.clone()));
    for definition in types {
        if let Definition::Message(message) = definition {
            collect_extensions(&message.extends, &message.types, found);
        }
    }
}

/// The texts of the `.proto` files that the Protobuf compiler may import, by import path. Nothing
/// is read from the disk.
struct Sources(BTreeMap<String, String>);

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<protox::file::File, protox::Error> {
        GoogleFileResolver::new()
            .open_file(name)
            .or_else(|error| protox::file::File::from_source(name, self.0.get(name).ok_or(error)?))
    }
}

/// Rewrites a parsed `.proto` file into the syntax that `protoc` accepts.
#[derive(Clone, Copy)]
struct Rewriter<'a> {
    names: &'a Names,
    extensions: &'a BTreeSet<String>,
    /// Whether the rewritten `.proto` file drops all options except Confluent's tags and those in
    /// `ESSENTIAL_OPTIONS`.
    is_minimal: bool,
    is_proto3: bool,
    /// Whether the file has used an option of `confluent/meta.proto`.
    uses_meta: bool,
}

impl Rewriter<'_> {
    fn rewrite(mut self, original: &File) -> File {
        let mut file = self.names.qualified(original);
        self.is_proto3 = file.syntax.as_deref() == Some("proto3");
        file.visit_types(&mut |definition, _| self.definition(definition));
        file.extends.iter_mut().for_each(|extend| self.fields(&mut extend.fields, true));
        file.visit_options(&mut |options| self.options(options));
        if self.uses_meta {
            file.imports.push(well_known_types::META.to_owned());
        }
        file
    }

    fn definition(&self, definition: &mut Definition) {
        match definition {
            Definition::Message(message) => {
                // `prost-reflect` panics on a map entry without a valid key and value.
                if message.map_entry().is_none() {
                    message.options.retain(|option| option.name != "map_entry");
                }
                self.fields(&mut message.fields, true);
                message.oneofs.retain(|oneof| !oneof.fields.is_empty());
                message.oneofs.iter_mut().for_each(|it| self.fields(&mut it.fields, false));
                message.extends.iter_mut().for_each(|it| self.fields(&mut it.fields, true));
            }
            Definition::Enum(choices) => {
                if self.is_proto3 && choices.constants.first().is_some_and(|it| it.number != 0) {
                    choices.constants.sort_by_key(|constant| constant.number != 0);
                }
            }
        }
    }

    fn fields(&self, fields: &mut [Field], takes_label: bool) {
        for field in fields {
            if self.is_proto3 {
                field.options.retain(|option| option.name != "default");
            } else if takes_label && !matches!(field.of, FieldType::Map(..)) {
                field.label.get_or_insert(Label::Optional);
            }
        }
    }

    fn options(&mut self, options: &mut Vec<ProtoOption>) {
        let mut given = std::mem::take(options);
        if self.is_minimal {
            let tags = tags::as_options(&mut given);
            given.retain(|option| ESSENTIAL_OPTIONS.contains(&option.name.as_str()));
            given.extend(tags);
        }
        for ProtoOption { name, value } in given {
            if name.matches('.').count() > OPTION_NAME_DOTS_MAX {
                continue;
            }
            if let Some((extension, _)) =
                name.strip_prefix('(').and_then(|rest| rest.split_once(')'))
            {
                // An option that no file defines has no field number.
                if !self.extensions.contains(extension.rsplit('.').next().unwrap_or_default()) {
                    continue;
                }
                self.uses_meta |= extension.trim_start_matches('.').starts_with("confluent.");
            }
            match value {
                // Current versions of `descriptor.proto` no longer have this option.
                _ if name == "php_generic_services" => {}
                Value::List(values) => {
                    options.extend(
                        values.into_iter().map(|value| ProtoOption { name: name.clone(), value }),
                    );
                }
                value => options.push(ProtoOption { name, value }),
            }
        }
    }
}
