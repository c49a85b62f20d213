//! Tests every cell of the role table in `docs/operations/closed-mesh.md` against real nodes, row
//! by row.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod wire;

use std::{cell::Cell, fs, time::Duration};

use aether_mesh::{Call, Failure, Preset, Service};
use aether_node_api::client::{ApiFile, Client};
use aether_queue::{
    Broker, Error, nats,
    tasks::{TaskSpec, Tasks},
};
use futures::future::join_all;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{net::TcpListener, task::JoinSet, time::timeout};

use self::wire::Wire;
use super::founded;
use crate::support::{
    Node, Running, aether, data, events_until, http, output, soon, stderr, stdout, until,
};

const DOCS: &str = include_str!("../../../../../docs/operations/closed-mesh.md");
const MESH: &str = "roles";
const PROTOCOLS: [&str; 4] = ["nats", "etcd", "faktory", "beanstalkd"];
const STREAM: &str = r#"{"name":"s","subjects":["s"]}"#;
const PATIENCE: Duration = Duration::from_secs(10);
const NOT_YET: [&str; 2] = ["NATS/1.0 503", "Nats-Service-Error-Code: 50"];

/// Returns the rows of the role table. The first row lists the roles.
fn table() -> Vec<Vec<&'static str>> {
    let lines = DOCS.lines().skip_while(|line| !line.contains("| action | reader |"));
    let rows = lines.take_while(|line| line.starts_with('|')).filter(|row| !row.contains("---"));
    rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect()
}

fn run(node: &Node, arguments: &[&str]) -> String {
    let done = output(&mut node.aether(arguments));
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

/// Whether a NATS request succeeded. Panics if it failed for any reason other than missing
/// permissions.
fn is_granted(answer: &str, success: &str) -> bool {
    let refusals = ["Permissions Violation", "needs the role writer", "NATS/1.0 403"];
    let is_refused = refusals.iter().any(|text| answer.contains(text));
    assert!(is_refused || answer.contains(success), "{answer}");
    !is_refused
}

/// Whether a call to the gateway succeeds. Transient errors are retried.
async fn is_answered<T>(call: impl AsyncFn() -> Result<T, Error>) -> bool {
    let repeat = async {
        loop {
            match call().await {
                Err(error) if error.is_transient() => pause().await,
                result => return result.is_ok(),
            }
        }
    };
    soon("the gateway", repeat).await
}

/// The node that hosts the store, the broker and a site. Its API requires tokens.
struct Host {
    node: Node,
    nats: String,
    store_ticket: String,
    broker_ticket: String,
}

/// The nodes that have the role under test: one that runs all listeners, and one embedded in this
/// process.
struct Member<'a> {
    host: &'a Host,
    role: &'a str,
    invite: String,
    client: Client,
    library: aether_mesh::Node,
    /// The addresses of the member's listeners, one for each of [`PROTOCOLS`].
    urls: [String; 4],
    inboxes: Cell<u32>,
    _node: (Running, TempDir),
}

impl Host {
    async fn start() -> Self {
        let (home, _) = founded(MESH);
        let admin = data(home.path()).join("admin");
        // The test requests no page, so the origin server is never dialed.
        let site = "[cdn]\nlisten = \"127.0.0.1:0\"\norigin = \"http://127.0.0.1:1\"\n";
        fs::write(home.path().join("site.toml"), site).unwrap();
        let mut flags = vec!["--admin", admin.to_str().unwrap(), "--config", "site.toml"];
        flags.extend(["--api-auth", "token", "--nats", "127.0.0.1:0"]);
        let node = Node::start_in(home, MESH, &flags).await;
        let store_ticket = run(&node, &["kv", "create", "--members", "1"]);
        let broker_ticket = run(&node, &["queue", "create", "--members", "1"]);
        run(&node, &["kv", "put", "key", "value"]);
        run(&node, &["queue", "push", "first", "task"]);
        let nats = node.client.broker().await.unwrap().doors.remove(0);
        let host = Self { node, nats, store_ticket, broker_ticket };
        until("the stream", || async {
            host.request("$JS.API.STREAM.CREATE.s", STREAM).await.contains("created")
        })
        .await;
        host.request("s", "kept").await;
        host
    }

    async fn request(&self, subject: &str, body: &str) -> String {
        Wire::nats(&self.nats, "host").await.request(subject, "host", body).await
    }

    async fn library_node(&self, role: &str) -> (String, aether_mesh::Node) {
        let invite = run(&self.node, &["mesh", "invite", "--role", role]);
        let node = aether_mesh::Node::builder(Preset::Local).invite(&invite).spawn().await.unwrap();
        (invite, node)
    }

    /// Joins `node` to the broker, and starts the gateway and a NATS listener on that node.
    async fn open_gateway(&self, node: &aether_mesh::Node, tasks: &mut JoinSet<()>) {
        let ticket = self.broker_ticket.parse().unwrap();
        let broker = Broker::join(node, &ticket, Default::default()).await.unwrap();
        let gateway = broker.serve_gateway(node).await.unwrap();
        let mut options = nats::Options::default();
        options.broker = broker.into();
        let server = nats::Door::open(node, options).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        tasks.spawn(async move {
            let _gateway = gateway;
            match server.run(listener).await {}
        });
    }
}

impl<'a> Member<'a> {
    async fn start(host: &'a Host, role: &'a str) -> Self {
        let (invite, library) = host.library_node(role).await;
        let home = tempfile::tempdir().unwrap();
        let log = home.path().join("log");
        let mut command = aether(home.path());
        command.args(["run", "--preset", "local", "--api", "127.0.0.1:0", "--invite", &invite]);
        command.args(PROTOCOLS.map(|name| format!("--{name}=127.0.0.1:0")));
        let program = Running::start(command.stderr(fs::File::create(&log).unwrap()));
        let banner = || fs::read_to_string(&log).unwrap();
        until("the banner", || async { banner().contains("\ninterface ") }).await;
        let url = |name: &str| {
            let line = banner().lines().find(|line| line.starts_with(name)).unwrap().to_owned();
            line[name.len()..].trim().split(',').next().unwrap().to_owned()
        };
        let member = Self {
            host,
            role,
            invite,
            client: ApiFile::read(&data(home.path())).unwrap().unwrap().client().unwrap(),
            library,
            urls: PROTOCOLS.map(url),
            inboxes: Cell::new(0),
            _node: (program, home),
        };
        member.request("$JS.API.INFO", "").await;
        member
    }

    /// Whether the host's API allows this member to make the given requests. Panics if it allows
    /// only some of them.
    async fn api(&self, requests: &[(Method, &str, Value)]) -> bool {
        let mut statuses = Vec::new();
        for (method, path, body) in requests {
            let url = format!("{}/v1/{path}", self.host.node.client.url());
            let request = http().request(method.clone(), url).bearer_auth(&self.invite);
            let request = if body.is_null() { request } else { request.json(body) };
            statuses.push(request.send().await.unwrap().status());
        }
        let is_allowed = statuses.iter().all(StatusCode::is_success);
        assert!(is_allowed || statuses.iter().all(|status| *status == 403), "{statuses:?}");
        is_allowed
    }

    /// Connects to the member's NATS listener. Returns the connection and a unique inbox subject.
    async fn nats(&self) -> (Wire, String) {
        let inbox = format!("{}.{}", self.role, self.inboxes.replace(self.inboxes.get() + 1));
        (Wire::nats(&self.urls[0], &inbox).await, inbox)
    }

    /// Sends a request to the member's NATS listener, and retries until it reaches a responder. A
    /// request is lost if it is in flight while the nodes replace their connection.
    async fn request(&self, subject: &str, body: &str) -> String {
        let is_final = |answer: &String| !NOT_YET.iter().any(|text| answer.contains(text));
        soon(subject, async {
            loop {
                let (mut client, inbox) = self.nats().await;
                let answer = timeout(PATIENCE, client.request(subject, &inbox, body)).await;
                match answer.ok().filter(is_final) {
                    Some(answer) => return answer,
                    None => pause().await,
                }
            }
        })
        .await
    }

    /// Whether a subscriber on the member's node receives a message from the host. `group` is the
    /// subscriber's queue group, if any.
    async fn receives(&self, group: &str) -> bool {
        let (mut client, inbox) = self.nats().await;
        if !client.is_accepted(&format!("SUB {inbox}.news {group} 1\n")).await {
            return false;
        }
        let mut publisher = Wire::nats(&self.host.nats, "host").await;
        let publish = async {
            loop {
                publisher.send(&format!("PUB {inbox}.news 4\nnews\n")).await;
                pause().await;
            }
        };
        tokio::select! {
            message = client.message() => message == "news\r\n",
            never = publish => never,
        }
    }

    async fn publishes(&self) -> bool {
        let subject = format!("from.{}", self.role);
        let mut subscriber = Wire::nats(&self.host.nats, &subject).await;
        tokio::select! {
            message = subscriber.message() => message == "news\r\n",
            _refusal = self.request(&subject, "news") => false,
        }
    }

    async fn publishes_to_topic(&self) -> bool {
        let path = format!("/v1/topics/{}/messages", self.role);
        let events = http().get(format!("{}{path}", self.host.node.client.url()));
        let publish = http().post(format!("{}{path}?wait_neighbours=1", self.client.url()));
        let arrived = events_until(events.bearer_auth(&self.invite), "news");
        tokio::join!(arrived, publish.json("news").send()).1.unwrap().status().is_success()
    }

    /// Whether the member can receive a message from a consumer. The host creates a durable
    /// consumer; the member creates an ephemeral one itself.
    async fn consumes(&self, is_durable: bool) -> bool {
        let name = format!("{}-{is_durable}", self.role);
        let create = format!("$JS.API.CONSUMER.CREATE.s.{name}");
        let body = |config: Value| json!({"stream_name": "s", "config": config}).to_string();
        if is_durable {
            self.host.request(&create, &body(json!({"durable_name": name}))).await;
            let pull = format!("$JS.API.CONSUMER.MSG.NEXT.s.{name}");
            return is_granted(&self.request(&pull, "").await, "kept");
        }
        let (mut client, inbox) = self.nats().await;
        let config = json!({"deliver_subject": inbox, "mem_storage": true});
        self.request(&create, &body(config)).await.contains("created")
            && client.message().await == "kept\r\n"
    }

    async fn manages_streams(&self) -> bool {
        let config = json!({"name": self.role, "subjects": [format!("own.{}", self.role)]});
        let create = format!("$JS.API.STREAM.CREATE.{}", self.role);
        let is_created = is_granted(&self.request(&create, &config.to_string()).await, "created");
        self.host.request(&create, &config.to_string()).await;
        let deleted = self.request(&format!("$JS.API.STREAM.DELETE.{}", self.role), "").await;
        assert_eq!(is_created, deleted.contains("success"));
        is_created
    }

    async fn joins(&self) -> bool {
        let store = self.client.join_store(&self.host.store_ticket).await;
        let broker = self.client.join_broker(&self.host.broker_ticket).await;
        assert_eq!(store.is_ok(), broker.is_ok(), "{store:?} {broker:?}");
        store.is_ok()
    }

    async fn uses_etcd(&self) -> bool {
        let call = async |name: &str| {
            let request = http().post(format!("{}/v3/kv/{name}", self.urls[1]));
            request.json(&json!({"key": "YQ=="})).send().await.unwrap().status().is_success()
        };
        call("put").await | call("range").await
    }

    async fn pushes_by_faktory(&self) -> bool {
        let mut client = Wire::connect(&self.urls[2]).await;
        let job = json!({"jid": self.role, "jobtype": "test", "args": []});
        client.send(&format!("HELLO {{\"v\":2}}\nPUSH {job}\n")).await;
        let [_greeting, _welcome, answer] =
            [client.line().await, client.line().await, client.line().await];
        answer == "+OK\r\n"
    }

    async fn puts_by_beanstalkd(&self) -> bool {
        let mut client = Wire::connect(&self.urls[3]).await;
        client.send("put 0 0 60 3\njob\n").await;
        client.line().await.starts_with("INSERTED")
    }

    async fn may_by_token(&self, action: &str) -> bool {
        let get = |path| (Method::GET, path, Value::Null);
        let requests = match action {
            "read keys, tasks and streams" => {
                vec![get("stores/default/keys/key"), get("tasks/1"), get("streams")]
            }
            "download a store's backup" => vec![get("stores/default/backup")],
            "write a key, push a task, publish to a topic" => vec![
                (Method::PUT, "stores/default/keys/other", json!("value")),
                (Method::POST, "tasks", json!({"queue": "api"})),
                (Method::POST, "topics/api/messages", json!("news")),
            ],
            "purge the edge" => vec![(Method::POST, "cdn/purge", json!({"all": true}))],
            "get the ticket of a store or of the broker" => {
                vec![get("stores/default/ticket"), get("broker/ticket")]
            }
            _ => panic!("the test doesn't know how to {action}"),
        };
        self.api(&requests).await
    }

    async fn may(&self, protocol: &str, action: &str) -> bool {
        let gateway = || Tasks::connect(&self.library, "default");
        match (protocol, action) {
            ("API, with an invite as the token", _) => self.may_by_token(action).await,
            ("API of its own node", "publish to a topic") => self.publishes_to_topic().await,
            ("NATS", "subscribe") => self.receives("").await,
            ("NATS", "publish") => self.publishes().await,
            ("NATS", "join a queue group") => self.receives("workers").await,
            ("NATS", "call a service of the mesh") => {
                is_granted(&self.request("maths.double", "2").await, "4")
            }
            ("JetStream", "read streams and messages") => {
                self.request("$JS.API.STREAM.INFO.s", "").await.contains("created")
                    && self
                        .request("$JS.API.STREAM.MSG.GET.s", r#"{"seq":1}"#)
                        .await
                        .contains("data")
            }
            ("JetStream", "watch, or read by an ordered consumer") => self.consumes(false).await,
            ("JetStream", "publish") => is_granted(&self.request("s", "more").await, r#""seq":"#),
            ("JetStream", "take messages from a consumer") => self.consumes(true).await,
            ("JetStream", "create or delete a stream") => self.manages_streams().await,
            ("NATS, without `queue.gateway`", "push a task") => {
                let (mut client, inbox) = self.nats().await;
                client.request("$TASKS.PUSH.nats", &inbox, "").await.contains("seq")
            }
            ("NATS, with `queue.gateway`" | "NATS, with a ticket", "push a task") => {
                is_granted(&self.request("$TASKS.PUSH.nats", "").await, r#""seq":"#)
            }
            ("gateway", "read a task") => is_answered(async || gateway().get(1).await).await,
            ("gateway", "push a task") => {
                is_answered(async || gateway().push(TaskSpec::new("q", "")).await).await
            }
            ("API of its own node, with a ticket", "join a store or the broker") => {
                self.joins().await
            }
            ("etcd, with a ticket", "read or write a key") => self.uses_etcd().await,
            ("Faktory, with a ticket", "push a job") => self.pushes_by_faktory().await,
            ("beanstalkd, with a ticket", "put a job") => self.puts_by_beanstalkd().await,
            _ => panic!("the test doesn't know how to {action} through {protocol}"),
        }
    }
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(100)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: nine nodes need all cores"]
async fn each_role_may_do_what_the_docs_say() {
    let table = table();
    let (header, rows) = table.split_first().unwrap();
    assert_eq!(header[2..], aether_mesh::access::Role::ALL.map(|role| role.name()));
    assert!(rows.len() > 20);
    let host = Host::start().await;
    let (_, writer) = host.library_node("writer").await;
    let double = |call: Call<u64>| async move { Ok::<_, Failure>(2 * call.value) };
    let _service = writer.serve("maths", Service::new().endpoint("double", double)).await.unwrap();
    let members = join_all(header[2..].iter().map(|role| Member::start(&host, role))).await;
    let mut gateway = JoinSet::new();
    for row in rows {
        let (protocol, action) = (row[0], row[1]);
        if protocol == "NATS, with `queue.gateway`" {
            host.open_gateway(&writer, &mut gateway).await;
        } else if protocol.ends_with("with a ticket") {
            gateway.shutdown().await;
        }
        let may =
            join_all(members.iter().map(|member| Box::pin(member.may(protocol, action)))).await;
        let found: Vec<_> = may.into_iter().map(|may| if may { "yes" } else { "no" }).collect();
        assert_eq!(found, row[2..], "{protocol}: {action}");
    }
}
