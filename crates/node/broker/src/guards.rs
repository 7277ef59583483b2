//! Requests held against the rights of who sent them, before their handlers see them.
//!
//! A guard takes out of a request what its sender may not do, and says what the answer gets for it:
//! handlers know of no rights. What is refused because nobody knows it, and what because nobody may
//! know, look the same. Only Fetch asks by itself, since the partitions of a session are in no request.
//!
//! Every request has a [`Guard`], or its API cannot be in the dispatch table. The right that the table
//! names is [`May::has`]; rights beside it stand in the guards. Codes and shapes are those of Apache
//! Kafka.

mod admin;
mod cluster;
mod configs;
mod descriptions;
mod groups;
pub(crate) mod links;
mod offsets;
mod quorum;
pub(crate) mod records;
mod security;
mod sharing;
mod streams;
mod transactions;

use crate::access::{Access, Right};
use crate::context::RequestContext;
use crate::reply::{Amend, Reply};
use keld_metadata::ClusterImage;
use keld_security::acl::{AclOperation, Action, CLUSTER_NAME, ResourceType};
use keld_types::{ErrorCode, TopicId, Uuid};
use keld_wire::{Response, Rpc, Str};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// Kafka's words for a code of a refusal.
fn words(refusal: ErrorCode) -> Option<Str> {
    let words = match refusal {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "Topic authorization failed.",
        ErrorCode::GROUP_AUTHORIZATION_FAILED => "Group authorization failed.",
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
            "Transactional Id authorization failed."
        }
        _cluster => "Cluster authorization failed.",
    };
    Some(Str::from_static(words))
}

/// A request that can be held against rights.
pub(crate) trait Guard: Rpc {
    /// Takes out what its sender may not do.
    fn guard(&mut self, may: &May<'_>) -> Verdict;
}

/// What may be done of a request.
pub(crate) enum Verdict {
    /// All of it.
    Whole,
    /// What is left of it; the answer is to be changed.
    Partly(Amend),
    /// What is left of it; there is no answer, and the connection ends.
    PartlyUnanswered,
    /// Nothing: this is the answer.
    Refused(Box<Response>),
}

impl Verdict {
    fn refused(response: impl Into<Response>) -> Self {
        Self::Refused(Box::new(response.into()))
    }
}

/// Answers a request as far as its sender has the right to.
#[cold]
#[inline(never)]
pub(crate) fn guarded<R: Guard>(
    context: &RequestContext,
    access: &Access,
    mut request: R,
    handle: impl FnOnce(R) -> Reply,
) -> Reply {
    match request.guard(&May { context, access }) {
        Verdict::Whole => handle(request),
        Verdict::Partly(amend) => handle(request).amended(amend),
        Verdict::PartlyUnanswered => match handle(request) {
            Reply::Eventually(reply) => Reply::Eventually(Box::pin(async move {
                reply.await;
                Reply::Close
            })),
            _unanswered => Reply::Close,
        },
        Verdict::Refused(response) => (*response).into(),
    }
}

/// What the sender of a request may do.
#[derive(Clone, Copy)]
pub(crate) struct May<'a> {
    context: &'a RequestContext,
    access: &'a Access,
}

/// The same, for when the answer is there. It logs nothing.
#[derive(Clone)]
struct Might {
    access: Access,
    host: IpAddr,
}

impl May<'_> {
    fn version(&self) -> i16 {
        self.context.version
    }

    /// Whether its sender has the right that the dispatch table names, on this.
    fn has(&self, name: &str) -> bool {
        match self.access.right() {
            Right::Nothing => true,
            Right::Topic(operation) => self.topic(operation, name),
            Right::Group(operation) => self.group(operation, name),
            Right::TransactionalId(operation) => self.transactional_id(operation, name),
            Right::Cluster(operation) => self.cluster(operation),
            // By type: whoever asks names both.
            Right::Resource(_) => false,
        }
    }

    fn topic(&self, operation: AclOperation, name: &str) -> bool {
        self.context.may(operation, ResourceType::Topic, name)
    }

    fn group(&self, operation: AclOperation, name: &str) -> bool {
        self.context.may(operation, ResourceType::Group, name)
    }

    fn transactional_id(&self, operation: AclOperation, name: &str) -> bool {
        self.context.may(operation, ResourceType::TransactionalId, name)
    }

    fn cluster(&self, operation: AclOperation) -> bool {
        self.context.may_to_cluster(operation)
    }

    /// The same, where another right does as well. It logs nothing.
    fn might_to_cluster(&self, operation: AclOperation) -> bool {
        self.context.might(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Whether there is a topic that it may write to.
    fn writes_anywhere(&self) -> bool {
        let host = self.context.host();
        self.access.allows_any(host, AclOperation::Write, ResourceType::Topic)
    }

    /// The cluster as requests see it.
    fn image(&self) -> Arc<ClusterImage> {
        self.access.image()
    }

    fn later(&self) -> Might {
        Might { access: self.access.clone(), host: self.context.host() }
    }

    /// A request that is refused as a whole without the right that the table names.
    fn whole<T: Into<Response>>(
        &self,
        name: &str,
        refused: impl FnOnce(ErrorCode) -> T,
    ) -> Verdict {
        if self.has(name) {
            return Verdict::Whole;
        }
        Verdict::refused(refused(self.code()))
    }

    /// Kafka's code where that right is missing.
    fn code(&self) -> ErrorCode {
        match self.access.right() {
            Right::Topic(_) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            Right::Group(_) => ErrorCode::GROUP_AUTHORIZATION_FAILED,
            Right::TransactionalId(_) => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            Right::Nothing | Right::Cluster(_) | Right::Resource(_) => {
                ErrorCode::CLUSTER_AUTHORIZATION_FAILED
            }
        }
    }
}

impl Might {
    fn allows(&self, operation: AclOperation, resource_type: ResourceType, name: &str) -> bool {
        self.access.allows(self.host, Action { operation, resource_type, name })
    }

    fn describes(&self, topic: &str) -> bool {
        self.allows(AclOperation::Describe, ResourceType::Topic, topic)
    }

    fn cluster(&self, operation: AclOperation) -> bool {
        self.allows(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// What may be done to a resource, as answers have it.
    fn operations(&self, resource_type: ResourceType, name: &str) -> i32 {
        self.access.operations(self.host, resource_type, name)
    }

    /// What may be done to the cluster: nothing that whoever may not describe it learns.
    fn cluster_operations(&self) -> i32 {
        if self.cluster(AclOperation::Describe) {
            self.operations(ResourceType::Cluster, CLUSTER_NAME)
        } else {
            0
        }
    }
}

/// Takes out of a list what is not to stay, in its order. Nothing is allocated when all stays.
fn take_out<T>(items: &mut Vec<T>, mut stays: impl FnMut(&T) -> bool) -> Vec<T> {
    items.extract_if(.., |item| !stays(item)).collect()
}

/// What is there more than once.
pub(crate) fn repeated<T: Ord>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let (mut seen, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    for item in items {
        if let Some(again) = seen.replace(item) {
            repeated.insert(again);
        }
    }
    repeated
}

/// The name of a topic that a request names by name or by id; `None` where it has neither, or an
/// id that nobody has.
fn topic_name(image: &ClusterImage, name: &Str, id: Uuid) -> Option<Str> {
    if id == Uuid::ZERO {
        return (!name.is_empty()).then(|| name.clone());
    }
    image.topic_by_id(TopicId::new(id)).map(|topic| topic.name.as_str().into())
}

/// The verdict where something was taken out: a change of the answer of an API.
macro_rules! amend {
    ($api:ident, |$answer:ident| $change:expr) => {
        $crate::guards::Verdict::Partly(Box::new(move |response: &mut keld_wire::Response| {
            if let keld_wire::Response::$api($answer) = response {
                $change;
            }
        }))
    };
}
use amend;

/// The verdict where each thing that was taken out has its place in a list of the answer; if that may
/// be refused as a whole, `$code` is where it says so.
macro_rules! tell {
    ($api:ident.$list:ident $(unless $code:ident)?, $refused:expr, $told:expr) => {{
        let refused = $refused;
        if refused.is_empty() {
            return $crate::guards::Verdict::Whole;
        }
        let mut refused: Vec<_> = refused.into_iter().map($told).collect();
        $crate::guards::amend!($api, |answer| {
            $(if answer.$code != keld_types::ErrorCode::NONE {
                return;
            })?
            answer.$list.append(&mut refused);
        })
    }};
}
use tell;

/// Requests that are refused as a whole, by a code.
macro_rules! whole {
    ($($request:ident => $response:ident),* $(,)?) => {$(
        impl $crate::guards::Guard for keld_wire::messages::$request {
            fn guard(&mut self, may: &$crate::guards::May<'_>) -> $crate::guards::Verdict {
                may.whole("", |error_code| keld_wire::messages::$response {
                    error_code,
                    ..keld_wire::messages::$response::default()
                })
            }
        }
    )*};
}
use whole;

/// The same with a code and a message.
macro_rules! whole_in_words {
    ($($request:ident => $response:ident),* $(,)?) => {$(
        impl $crate::guards::Guard for keld_wire::messages::$request {
            fn guard(&mut self, may: &$crate::guards::May<'_>) -> $crate::guards::Verdict {
                may.whole("", |error_code| keld_wire::messages::$response {
                    error_code,
                    error_message: $crate::guards::words(error_code),
                    ..keld_wire::messages::$response::default()
                })
            }
        }
    )*};
}
use whole_in_words;

/// Requests that need no right, or whose handler asks for what they need.
macro_rules! open {
    ($($request:ident),* $(,)?) => {$(
        impl $crate::guards::Guard for keld_wire::messages::$request {
            fn guard(&mut self, _may: &$crate::guards::May<'_>) -> $crate::guards::Verdict {
                $crate::guards::Verdict::Whole
            }
        }
    )*};
}
use open;
