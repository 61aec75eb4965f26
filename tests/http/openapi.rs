//! `docs/openapi.json` describes exactly the routes of the schema registry and the REST proxy.

use std::collections::BTreeSet;

use klamm_base::metrics::http::Part;
use serde_json::Value;

use super::secured::routes;
use crate::support::TestNode;

fn document() -> Value {
    serde_json::from_str(include_str!("../../docs/openapi.json")).unwrap()
}

#[test]
fn the_document_has_the_routes_of_the_router() {
    let (routes, document) = (routes(&TestNode::start(&[])), document());
    let served = routes.iter().filter(|route| route.part != Part::Console);
    let served =
        served.map(|route| format!("{} {}{}", route.method, route.prefixes[0], route.path));
    let served: BTreeSet<_> = served.collect();
    let mut described = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let operations = item.as_object().unwrap().iter();
        for (method, operation) in operations.filter(|(key, _)| *key != "parameters") {
            assert!(
                operation["summary"].is_string() && operation["responses"].is_object(),
                "{method} {path}"
            );
            described.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let differences: Vec<_> = served.symmetric_difference(&described).collect();
    assert!(
        differences.is_empty(),
        "served or described, but not both: {differences:#?}"
    );
}

#[test]
fn all_references_lead_somewhere() {
    let document = document();
    let mut open = vec![&document];
    while let Some(value) = open.pop() {
        if let Some(target) = value["$ref"].as_str() {
            assert!(document.pointer(&target[1..]).is_some(), "{target}");
        }
        open.extend(value.as_array().into_iter().flatten());
        open.extend(value.as_object().into_iter().flat_map(|it| it.values()));
    }
}
