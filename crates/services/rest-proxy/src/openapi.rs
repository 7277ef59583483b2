//! Generates the OpenAPI document from the table of operations.

use serde_json::{Map, Value, json};

use crate::routes::{OPERATIONS, Operation, parameter_name};

/// The document that `/openapi.json` serves. `version` is Keld's version.
pub fn openapi(version: &str) -> Value {
    let mut paths = Map::new();
    for operation in OPERATIONS {
        let methods = paths.entry(operation.path).or_insert_with(|| json!({}));
        methods[operation.method.to_lowercase()] = describe(operation);
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Keld", "version": version, "description": "Kafka over HTTP" },
        "paths": paths,
        "components": {
            "schemas": {
                "Error": {
                    "type": "object",
                    "properties": {
                        "error_code": { "type": "integer" }, "message": { "type": "string" },
                    },
                    "required": ["error_code", "message"],
                },
            },
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic" },
                "bearer": { "type": "http", "scheme": "bearer" },
                "certificate": { "type": "mutualTLS" },
            },
        },
        "security": [{ "basic": [] }, { "bearer": [] }, { "certificate": [] }, {}],
    })
}

fn describe(operation: &Operation) -> Value {
    let path = operation.path.split('/').filter_map(parameter_name).map(|name| {
        let kind = if name == "partition" { "integer" } else { "string" };
        json!({ "name": name, "in": "path", "required": true, "schema": { "type": kind } })
    });
    let query = operation.query.iter().map(|(name, description)| {
        let schema = json!({ "type": "string" });
        json!({ "name": name, "in": "query", "description": description, "schema": schema })
    });
    let content = |schema: Value| json!({ "application/json": { "schema": schema } });
    let error = content(json!({ "$ref": "#/components/schemas/Error" }));
    let mut described = json!({
        "summary": operation.summary,
        "operationId": operation.id,
        "parameters": path.chain(query).collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "Success" },
            "default": { "description": "Error", "content": error },
        },
    });
    if matches!(operation.method, "POST" | "PUT" | "PATCH") {
        described["requestBody"] = json!({ "content": content(json!({ "type": "object" })) });
    }
    described
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_document_has_every_operation_once() {
        let document = openapi("1");
        let paths = document["paths"].as_object().expect("paths");
        let operations =
            paths.values().flat_map(|path| path.as_object().expect("methods").values());
        let ids: BTreeSet<_> = operations.filter_map(|it| it["operationId"].as_str()).collect();
        assert_eq!(ids.len(), OPERATIONS.len());
    }

    #[test]
    fn the_reference_page_lists_every_operation() {
        let page = include_str!("../../../../docs/reference/rest-proxy-api.md");
        for Operation { method, path, .. } in OPERATIONS {
            let path = path.replace("/v3/clusters/{cluster}/", "…/");
            assert!(page.contains(&format!("| `{method} {path}` |")), "{method} {path}");
        }
    }
}
