//! `aether group`, and the routes behind it.

use std::time::Duration;

use aether_consensus::{Condition, Options};
use aether_mesh::Preset;
use aether_node_api::groups::{
    GroupAgreed, GroupEntry, GroupEvent, GroupExpected, GroupMembers, GroupSwap, NewGroup,
    client::GroupCall,
};
use aether_registry::{Command, Registry, query};
use futures::StreamExt as _;
use serde_json::{Value, json};

use crate::support::{
    DEADLINE, Node, data, events_until, failure, http, output, soon, stderr, stdout, until,
};

fn run(node: &Node, arguments: &[&str]) -> std::process::Output {
    output(&mut node.aether(&[&["group"], arguments].concat()))
}

fn done(node: &Node, arguments: &[&str]) -> String {
    let done = run(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

/// Waits until a group's replicated state on this node satisfies `wanted`, and returns that state.
async fn agreed(node: &Node, group: &str, wanted: impl Fn(&GroupAgreed) -> bool) -> GroupAgreed {
    let mut last = None;
    let found = tokio::time::timeout(DEADLINE, async {
        loop {
            let status = node.client.group_status(group).await.expect("it is there");
            match status.agreed {
                Some(agreed) if wanted(&agreed) => return agreed,
                seen => last = seen,
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let found = found.await.ok();
    found.unwrap_or_else(|| panic!("waited in vain, and the last is {last:#?}"))
}

/// Starts `count` connected nodes.
async fn nodes(mesh: &str, count: usize) -> Vec<Node> {
    let mut nodes = vec![Node::start(mesh, &[]).await];
    let seed = nodes[0].client.status().await.expect("it runs").addresses[0].to_string();
    for _ in 1..count {
        nodes.push(Node::start(mesh, &["--seed", &seed]).await);
    }
    nodes
}

/// Kills a node with SIGKILL, runs `before`, and restarts the node.
async fn crash(nodes: &mut Vec<Node>, at: usize, mesh: &str, seed: &str, before: impl FnOnce()) {
    nodes[at].program.signal("KILL");
    nodes[at].program.ended().await;
    before();
    let home = nodes.remove(at).home;
    // The killed node left `api.json` behind, with its old API address.
    std::fs::remove_file(data(home.path()).join("api.json")).expect("the node has written it");
    nodes.insert(at, Node::start_in(home, mesh, &["--seed", seed]).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_is_a_group_and_does_all_that_groups_do() {
    let node = Node::start("group alone", &[]).await;
    let none = run(&node, &["list"]);
    assert!(stderr(&none).contains("aether group create"), "{none:?}");
    let ticket = done(&node, &["create", "shop", "--validators", "1"]);
    agreed(&node, "shop", |agreed| agreed.is_voting).await;
    let place = done(&node, &["put", "shop", "tea", "{\"price\": 3}"]);
    assert_eq!(done(&node, &["get", "shop", "tea"]), "{\"price\":3}");
    assert_eq!(done(&node, &["add", "shop", "sold", "5"]), "5");
    assert_eq!(done(&node, &["add", "shop", "sold", "-7"]), "-2");
    let other = failure(&run(&node, &["add", "shop", "tea"]), 1);
    assert!(other.contains("not an integer"), "{other}");

    // Only one of several competing swaps succeeds.
    done(&node, &["cas", "shop", "lock", "\"ada\"", "--absent"]);
    let taken = failure(&run(&node, &["cas", "shop", "lock", "\"bob\"", "--absent"]), 1);
    assert!(taken.contains("the current value is \"ada\", at version 4"), "{taken}");
    done(&node, &["cas", "shop", "lock", "\"bob\"", "--is", "\"ada\""]);
    done(&node, &["cas", "shop", "lock", "--at", "5"]);
    let gone = failure(&run(&node, &["get", "shop", "lock"]), 1);
    assert!(gone.contains("entry \"lock\" not found"), "{gone}");

    let lines = done(&node, &["scan", "shop", "-o", "json"]);
    let read = |line: &str| serde_json::from_str::<GroupEntry>(line).unwrap();
    let names: Vec<_> = lines.lines().map(|line| read(line).name).collect();
    assert_eq!(names, ["sold", "tea"]);
    let some = run(&node, &["scan", "shop", "--limit", "1", "--local"]);
    assert!(stdout(&some).contains("sold") && stderr(&some).contains("--limit"), "{some:?}");

    // Verifying a proof needs only the ticket, not a node.
    done(&node, &["prove", "shop", &place, "tea.proof"]);
    let verify = |ticket: &str| run(&node, &["verify", "tea.proof", "--ticket", ticket]);
    let early = failure(&verify("group-x"), 1);
    assert!(early.contains("the ticket is truncated"), "{early}");
    let proved = stdout(&verify(&ticket));
    assert!(proved.contains("\"tea\"") && proved.contains("\"price\":3"), "{proved}");
    done(&node, &["create", "other", "--validators", "1"]);
    let other = failure(&verify(&done(&node, &["ticket", "other"])), 1);
    assert!(other.contains("proof verification failed"), "{other}");
    let again = failure(&run(&node, &["prove", "shop", &place, "tea.proof"]), 1);
    assert!(again.contains("tea.proof already exists"), "{again}");
    let table = done(&node, &["status", "shop"]);
    assert!(table.contains("voting validator") && table.contains("0 of 0 other"), "{table}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_found_a_group_and_go_on_after_restarts() {
    let mut nodes = nodes("group founding", 5).await;
    let ticket = done(&nodes[0], &["create", "ledger", "--validators", "4"]);
    let early = failure(&run(&nodes[0], &["put", "ledger", "a", "1"]), 1);
    assert!(early.contains("waiting for 3 more validators to join"), "{early}");
    let late = failure(&run(&nodes[0], &["status", "ledger", "--wait", "10ms"]), 4);
    assert!(late.contains("aether group ticket ledger"), "{late}");
    done(&nodes[1], &["join", &ticket]);
    done(&nodes[4], &["join", &ticket, "--follow"]);

    // Restart the founder and the early joiners before all validators have joined.
    let mesh = "group founding";
    let seed = nodes[2].client.status().await.unwrap().addresses[0].to_string();
    for at in [0, 1] {
        crash(&mut nodes, at, mesh, &seed, || ()).await;
    }
    for node in &nodes[2..4] {
        done(node, &["join", &ticket]);
    }
    for node in &nodes[..4] {
        agreed(node, "ledger", |agreed| agreed.is_voting).await;
    }
    let follower = agreed(&nodes[4], "ledger", |_| true).await;
    assert!(!follower.is_validator);
    let members = done(&nodes[4], &["members", "ledger"]);
    for node in &nodes[..4] {
        let peer = node.client.status().await.unwrap().peer.to_string();
        assert!(members.contains(&peer), "{members}");
    }
    let ids = nodes.iter().map(|node| done(node, &["list"]));
    assert!(ids.collect::<std::collections::BTreeSet<_>>().len() == 1, "all have the same");
    for (sum, node) in (1..).zip(&nodes) {
        assert_eq!(done(node, &["add", "ledger", "count", "--deadline", "60s"]), sum.to_string());
    }

    // The group tolerates one of its four validators being down. After a restart, that node catches
    // up on its own.
    let follower = nodes.pop().expect("there are five");
    let add = || {
        assert_eq!(done(&follower, &["add", "ledger", "count", "--deadline", "60s"]), "6");
    };
    crash(&mut nodes, 3, mesh, &seed, add).await;
    assert_eq!(done(&nodes[3], &["get", "ledger", "count", "--deadline", "60s"]), "6");
    agreed(&nodes[3], "ledger", |agreed| agreed.is_voting).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_ticket_is_good_though_its_founder_is_gone() {
    let mesh = "group lost founder";
    let mut nodes = nodes(mesh, 4).await;
    let ticket = done(&nodes[0], &["create", "books", "--validators", "4"]);
    for node in &nodes[1..] {
        done(node, &["join", &ticket]);
    }
    for node in &nodes {
        agreed(node, "books", |agreed| agreed.is_voting).await;
    }
    nodes[0].program.signal("KILL");
    nodes[0].program.ended().await;
    // The late node has no seeds other than those in the ticket.
    let late = Node::start(mesh, &[]).await;
    done(&late, &["join", &ticket]);
    agreed(&late, "books", |agreed| !agreed.is_validator).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founding_is_given_up_and_a_lost_group_is_restored() {
    let mut nodes = nodes("group restored", 2).await;
    let peer = nodes[1].client.status().await.unwrap().peer.to_string();
    let few = run(&nodes[0], &["create", "never", "--validators", "3", "--allow", &peer]);
    let few = failure(&few, 1);
    assert!(few.contains("2 keys are allowed"), "{few}");
    let ticket = done(&nodes[0], &["create", "never", "--validators", "3"]);
    done(&nodes[1], &["join", &ticket]);
    until("the founder to know whom to tell", || async {
        let next = nodes[0].client.group_status("never").await.unwrap().group.next;
        next.is_some_and(|next| next.contains("1 more validator to join"))
    })
    .await;
    done(&nodes[0], &["leave", "never"]);
    until("the other to hear of it", || async {
        let next = nodes[1].client.group_status("never").await.unwrap().group.next;
        next.is_some_and(|next| next.contains("left before all validators had signed"))
    })
    .await;
    done(&nodes[1], &["leave", "never"]);
    assert!(done(&nodes[1], &["list"]).is_empty());

    let ticket = done(&nodes[0], &["create", "old", "--validators", "2"]);
    done(&nodes[1], &["join", &ticket]);
    agreed(&nodes[0], "old", |agreed| agreed.is_voting).await;
    for n in 0..40 {
        let (name, value) = (format!("name {n}"), json!("v".repeat(2000)));
        let call = GroupCall { deadline: Duration::from_secs(60), local: false };
        nodes[0].client.put_group("old", &name, &value, call).await.unwrap();
    }
    nodes[1].program.signal("KILL");
    nodes[1].program.ended().await;
    let stuck = run(&nodes[0], &["snapshot", "old", "old.state", "--deadline", "300ms"]);
    let stuck = failure(&stuck, 4);
    assert!(stuck.contains("--local") && stuck.contains("quorum"), "{stuck}");
    let snapshot = run(&nodes[0], &["snapshot", "old", "old.state", "--local"]);
    assert!(stderr(&snapshot).contains("40 names"), "{snapshot:?}");
    done(&nodes[0], &["restore", "old.state", "new", "--validators", "1"]);
    let restored = agreed(&nodes[0], "new", |agreed| !agreed.is_restoring).await;
    assert_eq!(restored.version, 40);
    let call = GroupCall::default();
    let entry = nodes[0].client.group_value("new", "name 7", call).await.unwrap();
    assert_eq!((entry.version, entry.value), (8, json!("v".repeat(2000))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_validator_becomes_four_and_a_dead_one_is_replaced() {
    let mut nodes = nodes("group elections", 5).await;
    let ticket = done(&nodes[0], &["create", "club", "--validators", "1"]);
    let mut peers = Vec::new();
    for node in &nodes {
        done(node, &["join", &ticket]);
        peers.push(node.client.status().await.unwrap().peer.to_string());
    }
    let vote = |node: &Node, what: &[&str]| {
        run(node, &[&what[..1], &["club"], &what[1..], &["--deadline", "60s"]].concat())
    };
    let none = failure(&vote(&nodes[0], &["expel", &peers[0]]), 1);
    assert!(none.contains("validators: 0, expected 1 to 256"), "{none}");
    agreed(&nodes[1], "club", |it| it.linked.len() == 1).await;
    let stranger = failure(&vote(&nodes[1], &["elect", &peers[2]]), 1);
    assert!(stranger.contains("neither a validator nor a candidate"), "{stranger}");

    for next in 1..4 {
        for (at, voter) in nodes[..next].iter().enumerate() {
            let voted = vote(voter, &["elect", &peers[next]]);
            assert!(voted.status.success(), "{next}: {}", stderr(&voted));
            if next == 3 && at == 0 {
                let again = failure(&vote(voter, &["elect", &peers[next]]), 1);
                assert!(again.contains("already voted for this change"), "{again}");
                let members = done(voter, &["members", "club", "-o", "json"]);
                let members: GroupMembers = serde_json::from_str(&members).unwrap();
                assert_eq!((members.epoch, members.quorum, members.motions.len()), (2, 3, 1));
                assert_eq!(members.motions[0].voters[0].to_string(), peers[0]);
                for (earlier, later) in [(&peers[3], &peers[4]), (&peers[4], &peers[3])] {
                    let warning = stderr(&vote(voter, &["elect", later]));
                    let way_back = format!("run `aether group elect club {earlier}` again");
                    assert!(warning.contains(&way_back), "{warning}");
                }
            }
        }
        for node in &nodes[..=next] {
            let votes = |it: &GroupAgreed| it.is_voting && it.linked.len() == next;
            agreed(node, "club", votes).await;
        }
    }

    // One validator is permanently lost. The remaining validators are just enough for a quorum, so
    // none of them may be removed.
    nodes[3].program.signal("KILL");
    nodes[3].program.ended().await;
    agreed(&nodes[1], "club", |it| it.linked.len() == 2).await;
    let stops = failure(&vote(&nodes[1], &["expel", &peers[0]]), 1);
    assert!(stops.contains("would halt the group"), "{stops}");
    for voter in &nodes[..3] {
        let voted = vote(voter, &["elect", &peers[4], "--replace", &peers[3]]);
        assert!(voted.status.success(), "{}", stderr(&voted));
    }
    agreed(&nodes[4], "club", |it| it.is_voting && it.linked.len() == 3).await;
    let members = done(&nodes[4], &["members", "club"]);
    assert!(!members.contains(&peers[3]) && members.contains(&peers[4]), "{members}");
    let needed = failure(&run(&nodes[4], &["leave", "club"]), 1);
    assert!(needed.contains("aether group expel"), "{needed}");

    // The original ticket still verifies commands finalized by a later validator set.
    let place = done(&nodes[4], &["put", "club", "tea", "3", "--deadline", "60s"]);
    done(&nodes[4], &["prove", "club", &place, "tea.proof"]);
    let proved = done(&nodes[4], &["verify", "tea.proof", "--ticket", &ticket]);
    assert!(proved.contains("\"tea\""), "{proved}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_are_reported_in_their_order_and_refusals_say_what_to_do() {
    let node = Node::start("group events", &[]).await;
    let new = NewGroup { name: "g".into(), validators: 1, allow: vec![] };
    node.client.create_group(&new).await.unwrap();
    let mut events = node.client.watch_group("g", "a").await.unwrap();
    let begun = soon("the beginning", events.next()).await.unwrap().unwrap();
    assert!(matches!(begun, GroupEvent::Begun { version: 0, .. }), "{begun:?}");
    let call = GroupCall::default();
    node.client.put_group("g", "a/b c", &Value::Null, call).await.unwrap();
    node.client.put_group("g", "b", &json!(1), call).await.unwrap();
    let swap = GroupSwap { expected: GroupExpected::Value(Value::Null), value: None };
    let swapped = node.client.swap_group("g", "a/b c", &swap, call).await.unwrap();
    assert!(swapped.is_done && swapped.after.is_none());
    let again = node.client.swap_group("g", "a/b c", &swap, call).await.unwrap();
    assert!(!again.is_done && again.before.is_none());
    let put = soon("the first", events.next()).await.unwrap().unwrap();
    let is_put = matches!(&put, GroupEvent::Put { name, value: Value::Null, version: 1, .. }
        if name == "a/b c");
    assert!(is_put, "{put:?}");
    let removed = soon("the last", events.next()).await.unwrap().unwrap();
    assert!(matches!(removed, GroupEvent::Removed { version: 3, .. }), "{removed:?}");

    let (http, base) = (http(), format!("{}/v1/groups", node.client.url()));
    let resumed = http.get(format!("{base}/g/events")).header("last-event-id", 1);
    let resumed = events_until(resumed, "\"count\":2").await;
    assert!(resumed.contains("event: missed") && resumed.contains("id: 3"), "{resumed}");
    let create = |body: Value| http.post(&base).json(&body).send();
    for wrong in [json!({ "name": "", "validators": 1 }), json!({ "name": "n", "validators": 0 })] {
        assert_eq!(create(wrong).await.unwrap().status(), 422);
    }
    let get = |path: &str| http.get(format!("{base}/{path}")).send();
    let missing = get("nowhere").await.unwrap();
    assert_eq!(missing.status(), 404);
    assert!(missing.text().await.unwrap().contains("aether group list"));
    assert_eq!(get("g/items/nothing").await.unwrap().status(), 404);
    assert_eq!(get("g/proof?height=99&index=0").await.unwrap().status(), 404);
    let long = http.put(format!("{base}/g/items/{}", "n".repeat(257))).json(&json!(1)).send();
    assert_eq!(long.await.unwrap().status(), 422);
    let join = http.post(format!("{base}/join")).json(&json!({ "ticket": "space-x" })).send();
    assert_eq!(join.await.unwrap().status(), 422);
    let torn = http.post(format!("{base}/restore?name=r&validators=1")).body("x").send();
    assert_eq!(torn.await.unwrap().status(), 422);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_without_its_group_cannot_found_it_again_by_ticket() {
    let node = Node::start("group own ticket", &[]).await;
    let ticket = done(&node, &["create", "books", "--validators", "4"]);
    done(&node, &["join", &ticket]);
    done(&node, &["leave", "books"]);
    assert!(failure(&run(&node, &["join", &ticket]), 1).contains("on another member"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_embedded_node_is_a_validator_beside_the_program() {
    let node = Node::start("group embedded", &[]).await;
    let ticket = done(&node, &["create", "shop", "--validators", "2"]).parse().unwrap();
    let embedded = aether_mesh::Node::builder(Preset::Local).mesh("group embedded");
    let embedded = embedded.spawn().await.unwrap();
    let shop =
        soon("the founding", Registry::join(&embedded, &ticket, Options::default())).await.unwrap();
    agreed(&node, "shop", |agreed| agreed.is_voting).await;

    let sale = Command::Add { name: "sold".into(), add: 2 };
    soon("the sale", shop.submit(&sale)).await.unwrap().reply.unwrap();
    assert_eq!(done(&node, &["add", "shop", "sold", "3"]), "5");
    let sold = soon("the query", shop.query(|_, view| query::entry(view, "sold"))).await.unwrap();
    assert_eq!(sold.unwrap().value, "5");
    assert_eq!(shop.health(&embedded).await.unwrap().condition, Condition::Voting);
}
