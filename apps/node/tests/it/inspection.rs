//! Routes that show the inner state of features.

use std::fs;

use aether_mesh::{Call, Failure, PeerId, Preset, Service};
use aether_node_api::{
    spaces::{SpaceAccess, SpaceRole},
    topics::{TopicEvent, TopicHop},
};
use futures::StreamExt as _;
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Node, aether, http, output, soon, stderr, stdout, until};

fn ok(node: &Node, line: &str) -> String {
    let done = output(&mut node.aether(&line.split(' ').collect::<Vec<_>>()));
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

async fn get(node: &Node, path: &str) -> Response {
    http().get(format!("{}{path}", node.client.url())).send().await.expect("the node runs")
}

async fn post(base: &str, path: &str, body: Value) -> Response {
    http().post(format!("{base}{path}")).json(&body).send().await.expect("the node runs")
}

async fn body(response: Response) -> Value {
    let status = response.status();
    let body = response.json().await.expect("it is JSON");
    assert!(status.is_success(), "{status}: {body}");
    body
}

async fn id(node: &Node) -> PeerId {
    node.client.status().await.expect("it runs").peer
}

async fn seed(node: &Node) -> String {
    node.client.status().await.expect("it runs").addresses[0].to_string()
}

/// Starts an embedded node in a node's mesh.
async fn embedded(mesh: &str, node: &Node) -> aether_mesh::Node {
    let seed = &node.client.status().await.expect("it runs").addresses[0];
    aether_mesh::Node::builder(Preset::Local).mesh(mesh).seed(seed).spawn().await.expect("it runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_followed_over_two_hops() {
    let author = Node::start("hops", &[]).await;
    let author_id = id(&author).await;
    let relay = embedded("hops", &author).await;
    let reader = aether_mesh::Node::builder(Preset::Local).mesh("hops").spawn().await.unwrap();
    reader.block(author_id).await.unwrap();
    reader.dial(relay.addresses().await.unwrap().remove(0)).await.unwrap();

    assert!(!author.client.topic_arrivals("news").await.unwrap().is_joined);
    assert_eq!(author.client.topics().await.unwrap().topics, [""; 0], "asking must not join");
    assert_eq!(get(&author, "/v1/topics/aether%2Fservices/arrivals").await.status(), 422);
    reader.arrivals("news").await.unwrap();
    let mut events = author.client.subscribe("news").await.unwrap();
    let relayed = relay.topic::<String>("news").await.unwrap();
    let read = reader.topic::<String>("news").await.unwrap();
    let mut inbox = read.subscribe().await.unwrap();
    soon("both neighbours", relayed.wait_for_neighbours(2)).await;

    body(post(author.client.url(), "/v1/topics/news/messages", json!("secret")).await).await;
    let echo = soon("the echo", events.next()).await.unwrap().unwrap();
    let TopicEvent::Message { life, number, .. } = echo else { panic!("unexpected {echo:?}") };
    soon("the message", inbox.next()).await.unwrap();
    let [far] = reader.arrivals("news").await.unwrap().envelopes[..] else { panic!("not one") };
    assert_eq!((far.author, far.life, far.first, far.count), (author_id, life, number, 1));
    let hops = [aether_mesh::Hop::Gossip(relay.id()), aether_mesh::Hop::Repair(relay.id())];
    assert!(hops.contains(&far.hop), "{far:?}");
    assert_eq!(relay.arrivals("news").await.unwrap().envelopes, [], "nobody had asked");

    read.publish(&"answer".to_owned()).await.unwrap();
    soon("the answer", events.next()).await.unwrap().unwrap();
    let recorded = author.client.topic_arrivals("news").await.unwrap();
    let [own, answer] = recorded.envelopes[..] else { panic!("unexpected {recorded:?}") };
    assert_eq!((own.via, own.from, own.life, own.last), (TopicHop::Published, None, life, number));
    assert_eq!((answer.author, answer.from), (reader.id(), Some(relay.id())));
    let newest = body(get(&author, "/v1/topics/news/arrivals?limit=1").await).await;
    assert_eq!(newest["envelopes"], json!([answer]));
    let topic = author.client.topic_statuses().await.unwrap().remove(0);
    assert_eq!((topic.subscriptions, topic.published, topic.received), (1, 1, 1));
    assert!(topic.neighbours.contains(&relay.id()), "{topic:?}");
    tokio::join!(relay.shutdown(), reader.shutdown());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn latency_calls_in_flight_and_breakers_outlast_a_request() {
    let node = Node::start("balancers", &[]).await;
    let url = node.client.url();
    let program = embedded("balancers", &node).await;
    for name in ["called", "idle"] {
        let echo = |call: Call<u8>| async move { Ok::<_, Failure>(call.value) };
        let hang = |_: Call<u8>| std::future::pending::<Result<u8, Failure>>();
        let crash = |call: Call<Option<u8>>| async move { Ok::<_, Failure>(call.value.unwrap()) };
        let service = Service::new().endpoint("echo", echo).endpoint("hang", hang);
        let service = service.endpoint("crash", crash);
        program.serve(name, service).await.unwrap().detach();
    }
    until("both services", || async { node.client.services().await.unwrap().instances.len() == 2 })
        .await;
    assert_eq!(node.client.called_services().await.unwrap(), []);

    assert_eq!(body(post(url, "/v1/services/called/echo", json!(7)).await).await, 7);
    let instance = async || {
        let mut called = node.client.called_services().await.unwrap();
        assert_eq!((called.len(), called[0].service.as_str()), (1, "called"));
        called.remove(0).instances.remove(0)
    };
    let first = instance().await;
    assert_eq!((first.peer, first.in_flight, first.is_breaker_open), (program.id(), 0, false));
    assert!(first.latency_ms.is_some());
    tokio::select! {
        ended = post(url, "/v1/services/called/hang?deadline_seconds=600", json!(0)) => {
            panic!("the call ended: {ended:?}");
        }
        () = until("a call in flight", || async { instance().await.in_flight == 1 }) => {}
    }
    until("the breaker to open", || async {
        post(url, "/v1/services/called/crash", Value::Null).await;
        instance().await.is_breaker_open
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_shows_what_it_lacks_and_its_peer_shows_why() {
    let (owner, guest) = Node::pair("tips").await;
    let guest_id = id(&guest).await;
    let space = owner.client.create_space_as("staff", SpaceAccess::Granted).await.unwrap().id;
    ok(&owner, "map put staff ages ada 36");
    ok(&owner, "map put staff ages blaise 39");
    let ticket = owner.client.space_ticket(&space).await.unwrap().ticket;
    guest.client.join_space(&ticket).await.unwrap();
    let sync = async |node: &Node| node.client.space_sync(&space).await.unwrap();
    until("a session", || async { !sync(&owner).await.peers.is_empty() }).await;

    let held = sync(&owner).await;
    assert_eq!((held.peers[0].peer, held.peers[0].may_read), (guest_id, false));
    assert!(held.is_complete && held.tips.iter().any(|tip| tip.number >= 2), "{held:?}");
    let lacking = sync(&guest).await;
    assert_eq!((lacking.role, lacking.tips), (None, vec![]));

    owner.client.grant_space(&space, &guest_id, SpaceRole::Reader).await.unwrap();
    until("equal tips", || async { sync(&guest).await.tips == sync(&owner).await.tips }).await;
    assert!(sync(&owner).await.peers[0].may_read);
    assert_eq!(get(&guest, "/v1/spaces/unknown/sync").await.status(), 404);
}

fn home_with(settings: &str) -> TempDir {
    let home = tempfile::tempdir().expect("there is room");
    fs::write(home.path().join("node.toml"), settings).expect("there is room");
    home
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edges_show_their_hits_and_the_purges_that_they_have_applied() {
    let home = home_with("cdn.listen = '127.0.0.1:0'");
    fs::create_dir(home.path().join("www")).unwrap();
    fs::write(home.path().join("www/index.html"), "hello").unwrap();
    let first = Node::start_in(home, "purges", &["--config", "node.toml"]).await;
    ok(&first, "cdn publish www");
    let site = first.client.site(None).await.unwrap();
    let home = home_with(&format!("cdn.listen = '127.0.0.1:0'\ncdn.site = '{}'", site.ticket));
    let flags = ["--config", "node.toml", "--seed", &seed(&first).await];
    let second = Node::start_in(home, "purges", &flags).await;
    for _ in 0..3 {
        assert_eq!(http().get(&site.url).send().await.unwrap().text().await.unwrap(), "hello");
    }
    ok(&first, "cdn purge --prefix /news");

    let summary = async |node: &Node| node.client.sites().await.unwrap().remove(0);
    let own = summary(&first).await;
    assert_eq!((own.figures.hits + own.figures.misses, own.is_first), (3, true));
    assert!(own.purges[0].id.contains("/news") && own.purges.len() == 2, "{own:?}");
    until("the other edge", || async { summary(&second).await.purges == own.purges }).await;
    assert_eq!(summary(&second).await.id, own.id);
    let text = get(&first, "/v1/cdn/sites").await.text().await.unwrap();
    assert!(!text.contains(&site.ticket), "readers must not get the ticket");
}

/// Makes the lease 0x1a the leader of the election `cron`, and lets 0x2b wait. Keys and values are
/// in base64.
async fn elect(etcd: &str) {
    for lease in [0x1a, 0x2b] {
        body(post(etcd, "/v3/lease/grant", json!({"TTL": 3600, "ID": lease})).await).await;
    }
    let campaign = json!({"name": "Y3Jvbg==", "lease": 0x1a, "value": "YWRh"});
    body(post(etcd, "/v3/election/campaign", campaign).await).await;
    body(post(etcd, "/v3/kv/put", json!({"key": "Y3Jvbi8yYg==", "lease": 0x2b})).await).await;
}

/// Pushes three delayed tasks, then redrives the first and cancels the other two.
async fn act_on_many_tasks(node: &Node) -> u64 {
    let url = node.client.url();
    let mut tasks = Vec::new();
    for _ in 0..3 {
        let pushed = post(url, "/v1/tasks", json!({"queue": "mail", "delay_seconds": 3600})).await;
        tasks.push(body(pushed).await["task"].as_u64().expect("it has a number"));
    }
    let cancelled = node.client.cancel_tasks(&[tasks[1], 999, tasks[2]]).await.expect("it runs");
    assert_eq!((&cancelled.done[..], cancelled.refused[0].task), (&tasks[1..], 999));
    let redriven = node.client.redrive_tasks(&tasks[..2]).await.expect("it runs");
    assert_eq!((&redriven.done[..], redriven.refused[0].task), (&tasks[..1], tasks[1]));
    let too_many = post(url, "/v1/tasks/cancel", json!({"tasks": vec![tasks[0]; 1001]})).await;
    assert_eq!(too_many.status(), StatusCode::UNPROCESSABLE_ENTITY);
    tasks[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_tasks_jobs_and_pipelines_are_listed_without_a_majority() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("book"), "to be or not to be").unwrap();
    let key = stdout(&output(aether(home.path()).args(["job", "key"])));
    let flags = ["--etcd", "127.0.0.1:0", "--allow-jobs", key.trim()];
    let node = Node::start_in(home, "minority", &flags).await;
    let other = Node::start("minority", &["--seed", &seed(&node).await]).await;
    let store = ok(&node, "kv create --members 2");
    let broker = ok(&node, "queue create --members 2");
    assert_eq!(get(&other, "/v1/jobs?stale=true").await.status(), StatusCode::NOT_FOUND);
    elect(&node.client.store("default").await.unwrap().doors[0]).await;
    let task = act_on_many_tasks(&node).await;
    let job = ok(&node, "job run book --words --detach");
    ok(&node, "pipeline create warm --from sensors.> --fold count --window 1m");
    ok(&other, &format!("kv join {store}"));
    ok(&other, &format!("queue join {broker}"));
    assert!(!get(&node, "/v1/jobs").await.headers().contains_key("aether-stale"));

    drop(other);
    let locks = async || node.client.store_locks("default").await.unwrap();
    until("the store to lose its leader", || async { locks().await.is_stale }).await;
    let locks = locks().await;
    let [lock] = &locks.locks[..] else { panic!("unexpected {locks:?}") };
    assert_eq!([&lock.name, &lock.holder.lease, &lock.holder.value], ["cron", "1a", "ada"]);
    assert_eq!((lock.waiting, lock.waiters[0].lease.as_str()), (1, "2b"));
    let lease = &locks.leases[1];
    assert_eq!((lease.ttl_seconds, lease.keys[0].as_str()), (3600, "cron/2b"));
    for (path, field, expected) in [
        ("/v1/queues/mail/tasks?state=ready&stale=true", "task", json!(task)),
        ("/v1/queues?stale=true", "ready", json!(1)),
        ("/v1/jobs?stale=true", "id", json!(job)),
        ("/v1/pipelines?stale=true", "name", json!("warm")),
    ] {
        let response = get(&node, path).await;
        let mark = response.headers().get("aether-stale").cloned();
        assert_eq!(body(response).await[0][field], expected, "{path}");
        assert_eq!(mark.unwrap(), "true", "{path}");
    }
}
