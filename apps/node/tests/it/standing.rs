//! What a node says of its place in a space: roles, problems, waits, and changes of the contents.

use std::process::Output;

use aether_crdt::{
    Spaces,
    document::Template,
    proto::document::{content::ObjId, edit::Edit},
};
use aether_mesh::Preset;
use aether_node_api::{documents::DocumentEvent, spaces::SpaceEvent};
use futures::{Stream, StreamExt as _};
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{Node, failure, http, output, soon, stderr, stdout, until};

fn run(node: &Node, line: &str) -> Output {
    output(&mut node.aether(&Vec::from_iter(line.split(' '))))
}

fn done(node: &Node, line: &str) -> String {
    let ran = run(node, line);
    assert!(ran.status.success(), "{line}: {ran:?}");
    stdout(&ran)
}

async fn watch(node: &Node) -> impl Stream<Item = SpaceEvent> + Unpin + use<> {
    let events = node.client.watch_space("s").await.expect("the node has the space");
    events.map(|event| event.expect("the stream is readable"))
}

async fn until_event(
    events: &mut (impl Stream<Item = SpaceEvent> + Unpin),
    is_it: impl Fn(&SpaceEvent) -> bool,
) {
    while !is_it(&soon("an event", events.next()).await.expect("the stream goes on")) {}
}

fn has_role(wanted: Option<&str>) -> impl Fn(&SpaceEvent) -> bool {
    move |event| matches!(event, SpaceEvent::Standing { role, .. } if role.as_deref() == wanted)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_waits_for_its_writes_and_hears_of_its_expulsion_everywhere() {
    let (owner, member) = Node::pair("standing").await;
    let peer = member.client.status().await.unwrap().peer;
    done(&owner, "space create s --access granted");
    done(&owner, "map put s m first 1");
    let alone = failure(&run(&owner, "space wait s --timeout 100ms"), 4);
    assert!(alone.contains("connected to 0 of"), "{alone}");
    member.client.join_space(done(&owner, "space ticket s").trim()).await.unwrap();
    let mut events = watch(&member).await;
    done(&owner, &format!("space grant s {peer} writer"));
    until_event(&mut events, has_role(Some("writer"))).await;
    done(&member, "map put s m second 2");
    member.client.write_document("s", "d", None, "tea".to_owned()).await.unwrap();
    done(&member, "space wait s --timeout 2m");
    assert_eq!(done(&owner, "map get s m second"), "2\n");
    failure(&run(&member, "space wait s --nodes 2 --timeout 100ms"), 4);

    done(&owner, &format!("space expel s {peer}"));
    until_event(&mut events, has_role(None)).await;
    let problems = member.client.space_standing("s").await.unwrap().problems;
    let why = &problems.iter().find(|problem| problem.kind == "expelled").unwrap().message;
    for line in ["space show s", "space list", "space watch s --count 0", "map put s m k 1"] {
        let ran = run(&member, line);
        assert!((stdout(&ran) + &stderr(&ran)).contains(why), "{line}: {ran:?}");
    }
    for (method, route, body, status) in [
        (Method::GET, "doctor?brief=true", Value::Null, 200),
        (Method::GET, "spaces/s/sync", Value::Null, 200),
        (Method::GET, "spaces/s/wait?nodes=2", Value::Null, 403),
        (Method::PUT, "spaces/s/maps/m/k", json!(1), 403),
        (Method::DELETE, "spaces/s/maps/m/second", Value::Null, 403),
        (Method::POST, "spaces/s/documents", json!({ "holder": "h" }), 403),
        (Method::PUT, "spaces/s/documents/d/text", json!("milk"), 403),
        (Method::POST, "spaces/s/documents/d/copy", json!({ "to": "e" }), 403),
        (Method::DELETE, "spaces/s/documents/d", Value::Null, 403),
    ] {
        let request = http().request(method, format!("{}/v1/{route}", member.client.url()));
        let request = if body.is_null() { request } else { request.json(&body) };
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), status, "{route}");
        let text = response.text().await.unwrap();
        assert!(text.contains(json!(why).to_string().trim_matches('"')), "{route}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_program_writes_is_watched_listed_found_and_deleted() {
    let node = Node::start("contents", &[]).await;
    let seed = &node.client.status().await.unwrap().addresses[0];
    let program = aether_mesh::Node::builder(Preset::Local).mesh("contents").seed(seed);
    let program = program.data(node.home.path().join("program")).spawn().await.unwrap();
    let spaces = Spaces::open(&program).await.unwrap();
    let space = spaces.create("s").await.unwrap();
    node.client.join_space(&space.ticket().await.unwrap().to_string()).await.unwrap();
    let mut events = watch(&node).await;
    space.map::<String, u32>("ages").put(&"ada".to_owned(), &36).await.unwrap();
    until_event(&mut events, |event| *event == SpaceEvent::Map { name: "ages".into() }).await;
    let mut patches = node.client.watch_document("s", "list").await.unwrap();
    let put = |edit: &mut Edit<'_>| edit.put(ObjId::Root, "tea", true);
    space.document_from("list", &Template::empty()).commit(put).await.unwrap();
    until_event(&mut events, |event| *event == SpaceEvent::Document { name: "list".into() }).await;
    let contents = node.client.space_contents("s").await.unwrap();
    assert!(contents.maps == ["ages"] && contents.documents == ["list"], "{contents:?}");
    assert_eq!(done(&node, "doc show s list"), "{\n  \"tea\": true\n}\n");
    let write = || node.client.write_document("s", "list", None, "milk".to_owned());
    assert_eq!(soon("the switch", patches.next()).await.unwrap().unwrap(), DocumentEvent::Missed);
    let base = node.client.document("s", "list", None).await.unwrap().version;
    let based = node.client.write_document("s", "list", Some(&base), "milk".to_owned()).await;
    assert!(based.unwrap_err().to_string().contains("has no text"));
    std::fs::write(node.home.path().join("text"), "oil").unwrap();
    let second = run(&node, "doc write s list text");
    assert!(second.status.success() && stderr(&second).contains("another template"), "{second:?}");
    assert_eq!(done(&node, "doc show s list"), "oil");

    assert!(failure(&run(&node, "doc delete s list"), 1).contains("pass --yes"));
    done(&node, "doc delete s list --yes");
    until_event(&mut events, |event| *event == SpaceEvent::Deleted { name: "list".into() }).await;
    soon("the document's stream to end", patches.count()).await;
    assert!(failure(&run(&node, "doc delete s list --yes"), 1).contains("not found"));
    until("the deletion", || async { space.contents().unwrap().documents.is_empty() }).await;
    for _ in 0..2 {
        assert_eq!(done(&node, "doc show s list"), "");
        write().await.unwrap();
        assert_eq!(done(&node, "doc show s list"), "milk");
        done(&node, "doc delete s list --yes");
    }
    assert!(failure(&run(&node, "doc copy s typo copied"), 1).contains("not found"));
    assert!(stderr(&run(&node, "doc show s typo")).contains("no document of that name"));
    for map in ["aether attachments", "aether documents v2"] {
        let put = output(&mut node.aether(&["map", "put", "s", map, "k", "1"]));
        assert!(failure(&put, 1).contains("is reserved"));
    }
    node.client.write_document("s", "blank", None, String::new()).await.unwrap();
    assert_eq!(node.client.space_contents("s").await.unwrap().documents, ["blank"]);
    program.shutdown().await;
}
