//! The envelope of v3 responses: `kind`, `metadata`, and links to related resources.

use std::convert::Infallible;
use std::fmt::Display;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use keld_types::{TopicName, TopicPartition, percent_encode};
use serde::Serialize;

use crate::request::Request;

/// The two identifiers of a v3 REST API resource: its URL, and its Confluent resource name, such as
/// `crn:///kafka=ID/topic=orders`.
#[derive(Clone, Debug)]
pub(super) struct Location<'a> {
    cluster_id: &'a str,
    pub(super) url: String,
    resource_name: Option<String>,
}

/// One resource in a v3 API response: the common fields `kind`, `metadata` and `cluster_id`,
/// followed by the fields of `T`.
#[derive(Serialize)]
pub(super) struct Resource<'a, T> {
    kind: &'static str,
    metadata: Metadata,
    cluster_id: &'a str,
    #[serde(flatten)]
    fields: T,
}

#[derive(Serialize)]
struct Metadata {
    #[serde(rename = "self")]
    url: String,
    resource_name: Option<String>,
}

/// A list of resources in a v3 REST API response. It is never paginated.
#[derive(Serialize)]
pub(super) struct Collection<'a, T> {
    kind: String,
    metadata: CollectionMetadata,
    data: Vec<Resource<'a, T>>,
}

#[derive(Serialize)]
struct CollectionMetadata {
    #[serde(rename = "self")]
    url: String,
    next: Option<String>,
}

/// A [`Collection`] that is serialized in parts, so that its resources are never all in memory.
pub(super) struct CollectionWriter {
    /// The JSON text before the first resource, and then that of each nonempty group of them.
    parts: Vec<Vec<u8>>,
}

/// A hyperlink to a related resource in a v3 REST API response.
#[derive(Serialize)]
pub(super) struct Link {
    related: String,
}

impl<'a> Location<'a> {
    pub(super) fn cluster(request: &'a Request) -> Self {
        let cluster_id = request.cluster_id.as_str();
        let url = format!("{}/v3/clusters/{cluster_id}", request.base_url);
        Self { cluster_id, url, resource_name: Some(format!("crn:///kafka={cluster_id}")) }
    }

    pub(super) fn broker(request: &'a Request, id: impl Display) -> Self {
        Self::cluster(request).child("brokers", "broker", id)
    }

    pub(super) fn topic(request: &'a Request, name: &TopicName) -> Self {
        Self::cluster(request).child("topics", "topic", name)
    }

    pub(super) fn partition(request: &'a Request, id: &TopicPartition) -> Self {
        Self::topic(request, &id.topic).child("partitions", "partition", id.partition)
    }

    pub(super) fn group(request: &'a Request, id: &str) -> Self {
        Self::cluster(request).child("consumer-groups", "consumer-group", id)
    }

    /// Returns the location of the item `id` in the `collection` below this resource. Its resource
    /// name ends in `/element=id`.
    pub(super) fn child(&self, collection: &str, element: &str, id: impl Display) -> Self {
        let id = percent_encode(&id.to_string());
        Self {
            cluster_id: self.cluster_id,
            url: format!("{}/{collection}/{id}", self.url),
            resource_name: self.resource_name.as_ref().map(|name| format!("{name}/{element}={id}")),
        }
    }

    /// Returns the location of the sub-resource `name`, which exists only once below this resource
    /// and so has no ID. An example is `lag-summary`.
    pub(super) fn singleton(&self, name: &str) -> Self {
        let resource_name = self.resource_name.as_ref().map(|parent| format!("{parent}/{name}"));
        Self { resource_name, ..self.path(name) }
    }

    /// Returns a location whose URL is this one's with `path` appended. It has no Confluent
    /// resource name of its own.
    pub(super) fn path(&self, path: &str) -> Self {
        let url = format!("{}/{path}", self.url);
        Self { cluster_id: self.cluster_id, url, resource_name: None }
    }

    pub(super) fn link(self) -> Link {
        Link { related: self.url }
    }

    pub(super) fn resource<T>(self, kind: &'static str, fields: T) -> Resource<'a, T> {
        let metadata = Metadata { url: self.url, resource_name: self.resource_name };
        Resource { kind, metadata, cluster_id: self.cluster_id, fields }
    }

    /// Builds the v3 REST API response that lists resources of the type `kind`.
    pub(super) fn list<T>(
        self,
        kind: &str,
        data: impl IntoIterator<Item = Resource<'a, T>>,
    ) -> Collection<'a, T> {
        let metadata = CollectionMetadata { url: self.url, next: None };
        Collection { kind: format!("{kind}List"), metadata, data: data.into_iter().collect() }
    }
}

impl CollectionWriter {
    /// The JSON text after the last resource, because `data` is the last field.
    const END: &[u8] = b"]}";

    /// Starts the response that [`Location::list`] builds at once.
    pub(super) fn new(location: Location<'_>, kind: &str) -> Self {
        let empty = location.list::<()>(kind, []);
        let mut head = serde_json::to_vec(&empty).expect("strings always serialize");
        head.truncate(head.len() - Self::END.len());
        Self { parts: vec![head] }
    }

    pub(super) fn extend<'a, T: Serialize>(
        &mut self,
        resources: impl IntoIterator<Item = Resource<'a, T>>,
    ) {
        let mut part = Vec::new();
        for resource in resources {
            if self.parts.len() > 1 || !part.is_empty() {
                part.push(b',');
            }
            serde_json::to_writer(&mut part, &resource).expect("a resource has only string keys");
        }
        if !part.is_empty() {
            part.shrink_to_fit();
            self.parts.push(part);
        }
    }

    /// Builds a 200 OK response, which frees each part once that is sent.
    pub(super) fn finish(mut self) -> Response {
        self.parts.push(Self::END.to_vec());
        let length: usize = self.parts.iter().map(Vec::len).sum();
        let headers = [
            (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (header::CONTENT_LENGTH, HeaderValue::from(length)),
        ];
        let parts = self.parts.into_iter().map(Ok::<Vec<u8>, Infallible>);
        (headers, Body::from_stream(stream::iter(parts))).into_response()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_list_in_parts_equals_the_whole_list() {
        let url = "http://host/]}".to_owned();
        let location = Location { cluster_id: "c", url, resource_name: None };
        let resource = |name: &str| location.path(name).resource("Thing", json!({ "name": name }));

        for groups in [vec![], vec![vec![]], vec![vec![], vec!["a"], vec![], vec!["\"]}", "c"]]] {
            let mut writer = CollectionWriter::new(location.clone(), "Thing");
            for names in &groups {
                writer.extend(names.iter().copied().map(resource));
            }
            let (head, body) = writer.finish().into_parts();
            let body = axum::body::to_bytes(body, usize::MAX).now_or_never().unwrap().unwrap();

            let all = groups.iter().flatten().copied().map(resource);
            let whole = serde_json::to_vec(&location.clone().list("Thing", all)).unwrap();
            assert_eq!(body.to_vec(), whole);
            assert_eq!(head.headers[header::CONTENT_LENGTH], whole.len().to_string().as_str());
        }
    }
}
