//! Walks the OpenAPI document, so that no parameter or numeric field is forgotten.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::ok;
use crate::support::{Node, http};

/// The parameters that are ids, alone or instead of a name.
const IDS: &str = "address after allow at base chain device fees_to from group id invite job \
                   ledger map node of peer person since slot space to";
/// The parameters that are taken letter by letter, or have a grammar of their own.
const TEXTS: &str = "app before client_id consent consumer document endpoint epoch grant guest \
                     host key media_type name owner page partner path pin pipeline prefix project \
                     queue recipient schedule service store stream subject template token type \
                     value worker";

/// The numeric fields of requests for which the node refuses 0.
const POSITIVE: &str = "bytes chain_id concurrency copies expires_in_seconds for_seconds \
                        gas_limit key_concurrency key_rate lease_seconds max_age_seconds \
                        max_attempts max_bytes max_messages max_per_subject members partitions \
                        rate replicas rules shards split_size stake ttl validators";
/// Those for which 0 is none, no time, or a position like any other.
const LITERAL: &str = "accounts add at backoff_seconds deadline delay_seconds delete fee \
                       fee_per_byte gas_price history_seconds least limit lost_percent \
                       max_backoff_seconds max_depth max_visitors priority quota \
                       retention_seconds seconds tasks term_seconds token version wait_seconds";

fn is_in(lists: [&str; 2], name: &str) -> bool {
    lists.iter().flat_map(|list| list.split(' ')).any(|known| known == name)
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

async fn ask(node: &Node, method: &str, path: &str) -> (u16, String) {
    let method = method.to_uppercase().parse().expect("it is a method");
    let response = http().request(method, format!("{}{path}", node.client.url())).send().await;
    let response = response.expect("the node runs");
    (response.status().as_u16(), response.text().await.expect("the node runs"))
}

async fn document(node: &Node) -> Value {
    serde_json::from_str(&ask(node, "get", "/v1/openapi.json").await.1).expect("it is JSON")
}

/// Collects the names of the numbers in a schema.
fn numbers<'a>(document: &'a Value, schema: &'a Value, name: &'a str, all: &mut BTreeSet<&'a str>) {
    let target = schema["$ref"].as_str().and_then(|path| document.pointer(&path[1..]));
    let schema = target.unwrap_or(schema);
    if ["integer", "number"].iter().any(|kind| schema["type"].to_string().contains(kind)) {
        all.insert(name);
    }
    for (name, field) in fields(&schema["properties"]) {
        numbers(document, field, name, all);
    }
    let parts = ["oneOf", "allOf", "anyOf"].into_iter().filter_map(|key| schema[key].as_array());
    let items = ["items", "additionalProperties"].into_iter().filter_map(|key| schema.get(key));
    for inner in parts.flatten().chain(items) {
        numbers(document, inner, name, all);
    }
}

async fn check_parameter(node: &Node, method: &str, path: &str, parameter: &Value) {
    let name = parameter["name"].as_str().expect("it has a name");
    let (right, wrong) = match parameter["schema"]["type"].as_str() {
        _ if parameter["in"] == "header" => return,
        Some("string") => return assert!(is_in([IDS, TEXTS], name), "{path}: what is {name}?"),
        _ if parameter["in"] == "path" => return,
        Some("boolean") => (["True", "0", "yes"], ["2", "-1", "null", ""]),
        Some("integer") if parameter["schema"]["minimum"].is_null() => {
            (["1_000", "%201", "-1"], ["1,000", "0.5", "1e99", ""])
        }
        Some("integer") => (["1_000", "%201", "%2B1"], ["1,000", "-1", "1e99", ""]),
        Some("number") => (["0", ".5", "1e1"], ["NaN", "-1", "1e99", ""]),
        _ => return assert!(parameter["schema"].to_string().contains("$ref"), "{parameter}"),
    };
    // The first fault is reported, so the right spellings have passed, and no handler runs.
    let passing = right.map(|text| format!("{name}={text}&")).concat();
    for text in wrong {
        let url = format!("{}?{passing}{name}={text}", path.replace(['{', '}'], ""));
        let (status, said) = ask(node, method, &url).await;
        let is_named = said.contains(&format!("`{name}`"))
            && (text == "1e99" || said.contains(&format!("\\\"{text}\\\"")));
        assert!(matches!(status, 400 | 422) && (is_named || method == "head"), "{url}: {said}");
    }
}

#[tokio::test]
async fn every_parameter_and_number_has_a_kind() {
    let node = Node::start("typed-routes", &[]).await;
    let document = document(&node).await;
    let mut all = BTreeSet::new();
    for (path, operations) in fields(&document["paths"]) {
        for (method, operation) in fields(operations) {
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                check_parameter(&node, method, path, parameter).await;
            }
            let body = &operation["requestBody"]["content"]["application/json"]["schema"];
            numbers(&document, body, "", &mut all);
        }
    }
    all.retain(|name| !is_in([POSITIVE, LITERAL], name));
    assert!(all.is_empty(), "say what 0 means for {all:?}");

    ok(&node, "space create s");
    assert_eq!(ask(&node, "get", "/v1/spaces/s?state=True").await.0, 200);
    ok(&node, "map put s m k 1");
    let (status, page) = ask(&node, "get", "/v1/spaces/s/maps/m?limit=0").await;
    assert!(status == 200 && page.contains(r#""k""#), "an empty page would end the list: {page}");
    ok(&node, "kv create --members 1");
    ok(&node, "queue create --members 1");
    for path in ["stores/default", "broker"] {
        let put = http().put(format!("{}/v1/{path}/quota", node.client.url()));
        assert_eq!(put.json(&json!({ "bytes": 0 })).send().await.unwrap().status(), 422);
    }
}

#[tokio::test]
async fn every_read_takes_ids_in_capitals() {
    let node = Node::start("typed-ids", &[]).await;
    let address = ok(&node, "ledger keys new");
    let ticket = ok(&node, "ledger init l --validators 1 --fund main=9");
    let ledger = ok(&node, &format!("ledger join {ticket}"));
    let ids = [
        ("spaces/", "{space}", ok(&node, "space create s")),
        ("pmaps/", "{map}", ok(&node, "pmap create p --partitions 1")),
        ("blobs/", "{id}", ok(&node, "blob add -")),
        ("transactions/", "{id}", ok(&node, "ledger send l main 1")),
        ("accounts/", "{address}", address),
        ("groups/", "{group}", ledger.clone()),
        ("ledgers/", "{ledger}", ledger),
    ];
    let status = async |path: &str| {
        http().get(format!("{}{path}", node.client.url())).send().await.unwrap().status()
    };
    let mut found = 0;
    for (path, _) in fields(&document(&node).await["paths"]) {
        let fill = |spell: fn(&str) -> String| {
            ids.iter().fold(path.clone(), |path, (before, name, id)| {
                path.replace(&format!("{before}{name}"), &format!("{before}{}", spell(id)))
            })
        };
        let usual = fill(str::to_owned);
        // These two wait for other nodes.
        let waits = path.ends_with("/wait") || path.ends_with("{map}/items");
        if usual != *path && !usual.contains('{') && !waits && status(&usual).await == 200 {
            assert_eq!(status(&fill(str::to_uppercase)).await, 200, "{path}");
            found += 1;
        }
    }
    assert!(found > 30, "{found}");
    let name = "AB".repeat(32);
    ok(&node, &format!("space create {name}"));
    ok(&node, &format!("space show {name}"));
}
