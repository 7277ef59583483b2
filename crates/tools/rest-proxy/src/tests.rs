//! Tests of routing and of the OpenAPI document.

use std::collections::BTreeSet;

use super::*;

#[test]
fn routes_are_found_with_their_names() {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    for (method, path, call, parts) in [
        ("GET", "/topics", Call::Topics, &[][..]),
        ("GET", "/topics/a%20b/partitions/3/offsets", Call::Offsets, &["a b", "3"]),
        ("POST", "/v3/clusters/c/topics/t/configs:alter", Call::AlterTopicConfigs, &["c", "t"]),
        ("GET", "/v3/clusters/c/topics/t/configs/x", Call::TopicConfig, &["c", "t", "x"]),
    ] {
        assert_eq!(find(method, path), Ok((call, names(parts))), "{method} {path}");
    }
    assert!(find("PATCH", "/topics").is_err() && find("GET", "/topics//partitions").is_err());
}

#[test]
fn the_document_has_every_route_once() {
    let document = openapi("1");
    let paths = document["paths"].as_object().expect("paths");
    let operations = paths.values().flat_map(|path| path.as_object().expect("an object").values());
    let ids: BTreeSet<&str> = operations.filter_map(|it| it["operationId"].as_str()).collect();
    assert_eq!(ids.len(), ROUTES.len());
}
