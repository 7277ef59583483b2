//! What topics ask of the schemas of their records (`keld.schema.validation`), and whom.
//!
//! The node knows no schemas: who starts it lends it somebody who does.

use arc_swap::ArcSwap;
use keld_config::{NodeConfig, SchemaValidation, SubjectNaming, TopicConfig};
use keld_env::BoxFuture;
use keld_metadata::{ConfigResourceType, LoadedDelta};
use keld_types::TopicName;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The topic that holds the schemas asks for none: without it nobody could register any.
const SCHEMAS_TOPIC: &str = "_schemas";

/// Somebody who knows schemas.
pub trait Schemas: fmt::Debug + Send + Sync {
    /// Looks at the keys or the values of one batch.
    fn judge<'a>(&'a self, expected: ExpectedSchema<'a>) -> Judge<'a>;

    /// Completes when everything is known that had been registered before the call.
    fn catch_up(&self) -> BoxFuture<()>;
}

/// Takes data, and the header that may name its schema.
pub type Judge<'a> = Box<dyn FnMut(&[u8], Option<&[u8]>) -> Result<(), SchemaFault> + 'a>;

/// What a topic expects of its keys or of its values.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedSchema<'a> {
    /// The topic.
    pub topic: &'a str,
    /// Keys, not values.
    pub is_key: bool,
    /// Which subject has the schema.
    pub naming: SubjectNaming,
    /// Whether the data must decode, too.
    pub is_decoded: bool,
}

/// Why data is not as expected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SchemaFault {
    /// As far as is known; it may be right once more is.
    Unknown(String),
    /// For ever.
    Wrong(String),
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct SchemaRules {
    /// Whether any topic asks for something: the others' requests look no further.
    is_any: AtomicBool,
    by_topic: ArcSwap<BTreeMap<TopicName, SchemaValidation>>,
    lent: OnceLock<Arc<dyn Schemas>>,
}

impl SchemaRules {
    /// Whom to ask from now on; the first stays.
    pub(crate) fn lend(&self, schemas: Arc<dyn Schemas>) {
        self.lent.get_or_init(|| schemas);
    }

    /// Whom to ask.
    pub(crate) fn lent(&self) -> Option<&Arc<dyn Schemas>> {
        self.lent.get()
    }

    /// Whether any topic of the cluster asks for something.
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// What a topic asks for.
    pub(crate) fn of(&self, topic: &str) -> Option<SchemaValidation> {
        self.by_topic.load().get(topic).copied()
    }

    /// Takes the topics' changed options.
    pub(crate) fn follow(&self, node: &NodeConfig, loaded: &LoadedDelta) {
        let changed = loaded.delta.changed_configs.iter().filter(|resource| {
            resource.resource_type == ConfigResourceType::Topic && resource.name != SCHEMAS_TOPIC
        });
        let mut by_topic = None;
        for resource in changed {
            let overrides = loaded.after.config(resource);
            let asked = overrides
                .and_then(|overrides| TopicConfig::resolve(node, overrides).schema_validation);
            if asked == self.of(&resource.name) {
                continue;
            }
            let by_topic = by_topic.get_or_insert_with(|| BTreeMap::clone(&self.by_topic.load()));
            let name = TopicName::new(resource.name.as_str());
            match asked {
                Some(asked) => by_topic.insert(name, asked),
                None => by_topic.remove(&name),
            };
        }
        if let Some(by_topic) = by_topic {
            let is_any = !by_topic.is_empty();
            self.by_topic.store(Arc::new(by_topic));
            self.is_any.store(is_any, Ordering::Relaxed);
        }
    }
}
