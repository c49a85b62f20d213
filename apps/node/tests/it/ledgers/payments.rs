//! Concurrent payments from one account, while nodes are killed and responses are lost. Each
//! payment takes effect exactly once, or its client is told that it failed.
//!
//! `AETHER_PAYMENTS=5000` makes more payments, and `AETHER_PAYMENTS_SEED=7` changes which ones
//! fail.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use aether_core::{Domain, SecretKey};
use aether_ledger::{Address, KdfParams, KeyFile, Signers};
use aether_node_api::ledgers::LedgerPayment;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::{done, run};
use crate::support::{Node, aether, data, output, soon, stderr, stdout};

const PROGRAMS: usize = 10;
const DICE: Domain = Domain::new("aether test payments v1");

/// Deterministic random numbers, derived from a seed and a turn number.
#[derive(Clone, Copy)]
struct SeededRng(u64);

impl SeededRng {
    /// Returns `true` with a probability of one in `once_in`.
    fn chance(self, what: &str, turn: usize, once_in: u64) -> bool {
        self.number(what, turn).is_multiple_of(once_in)
    }

    fn number(self, what: &str, turn: usize) -> u64 {
        let text = format!("{} {what} {turn}", self.0);
        let hash = DICE.hash(text.as_bytes());
        u64::from_be_bytes(*hash.as_bytes().first_chunk().unwrap())
    }
}

/// A proxy for a node's API. It follows the node's address across restarts, and drops some
/// responses to submissions.
#[derive(Clone)]
struct LossyProxy {
    url: String,
    node: Arc<Mutex<String>>,
    lost: Arc<AtomicUsize>,
}

impl LossyProxy {
    #[expect(clippy::disallowed_methods, reason = "what is carried ends with the test")]
    async fn to(node: &Node, rng: SeededRng) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (node, lost) = (Arc::new(Mutex::new(node.address().to_owned())), Arc::default());
        let line = Self { url, node, lost };
        let carrier = line.clone();
        tokio::spawn(async move {
            for turn in 0.. {
                let (program, _) = listener.accept().await.unwrap();
                let (node, lost) = (carrier.node.lock().unwrap().clone(), carrier.lost.clone());
                tokio::spawn(async move {
                    if let Ok(node) = TcpStream::connect(node).await
                        && forward(program, node, rng.chance("answer", turn, 4)).await.is_err()
                    {
                        lost.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
        });
        line
    }
}

/// Forwards bytes in both directions, until it drops the response to a submission.
async fn forward(mut program: TcpStream, mut node: TcpStream, loses: bool) -> Result<(), ()> {
    let (mut asked, mut answered) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    let mut is_submitted = false;
    loop {
        tokio::select! {
            read = program.read(&mut asked) => match read {
                Ok(len @ 1..) if node.write_all(&asked[..len]).await.is_ok() => {
                    is_submitted |= asked.starts_with(b"POST ");
                }
                _ => return Ok(()),
            },
            read = node.read(&mut answered) => match read {
                Ok(1..) if loses && is_submitted => return Err(()),
                Ok(len @ 1..) if program.write_all(&answered[..len]).await.is_ok() => {}
                _ => return Ok(()),
            },
        }
    }
}

/// Writes a key file that is cheap to unlock, and returns its address.
fn key(home: &Path, name: &str) -> Address {
    let key = SecretKey::from_bytes(*DICE.hash(name.as_bytes()).as_bytes());
    let file = KeyFile::seal(&key, "tea", KdfParams { memory: 8, passes: 1 }).unwrap();
    let wallet = data(home).join("wallet");
    std::fs::create_dir_all(&wallet).unwrap();
    std::fs::write(wallet.join(format!("{name}.key")), file.encode()).unwrap();
    Signers::one(key.public()).address()
}

/// Makes a payment as a careful script would: if the outcome is unknown, retries as the error
/// message advises. Returns the transaction id, or `None` if the payment wasn't made.
fn pay(home: &Path, url: &str, (rng, turn): (SeededRng, usize)) -> Option<String> {
    let mut id = rng.chance("named", turn, 2).then(|| format!("PAYMENT-{turn}"));
    loop {
        let mut command = aether(home);
        command.args(["ledger", "send", "coins", "ada", "1", "--deadline", "5s", "--api", url]);
        command.env("AETHER_PASSWORD", "tea").args(id.iter().flat_map(|id| ["--id", id]));
        let sent = output(&mut command);
        let heard = stderr(&sent);
        match sent.status.code() {
            Some(0) => return Some(stdout(&sent).trim().to_owned()),
            Some(1 | 3) => return None,
            Some(4) => {
                let given = heard.split_once("--id ").map(|(_, rest)| rest);
                let given = given.and_then(|rest| rest.split('`').next()).map(ToOwned::to_owned);
                id = id.or(given);
                assert!(id.is_some(), "it says how to go on: {heard}");
            }
            other => panic!("{other:?}: {heard}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn each_payment_is_made_once_or_reported_as_failed() {
    let number = |name, usual| match std::env::var(name) {
        Ok(text) => text.parse().expect("a number"),
        Err(_) => usual,
    };
    let payments = number("AETHER_PAYMENTS", aether_checks::size(40, 100));
    let payments = usize::try_from(payments).unwrap();
    let rng = SeededRng(number("AETHER_PAYMENTS_SEED", 1));
    let votes = Node::start("payments", &[]).await;
    let seed = votes.client.status().await.unwrap().addresses[0].to_string();
    let follows = Node::start("payments", &["--seed", &seed]).await;
    let home = tempfile::tempdir().unwrap();
    let [main, ada] = ["main", "ada"].map(|name| key(home.path(), name));
    let fund = format!("{main}=1000000");
    let ticket = done(&votes, &["init", "coins", "--validators", "1", "--fund", &fund]);
    let joined = output(&mut follows.aether(&["group", "join", &ticket]));
    assert!(joined.status.success(), "{}", stderr(&joined));

    let mut nodes = [votes, follows];
    let lines = [LossyProxy::to(&nodes[0], rng).await, LossyProxy::to(&nodes[1], rng).await];
    let turns = Arc::new(AtomicUsize::new(0));
    let programs = (0..PROGRAMS).map(|_| {
        let (home, lines, turns) = (home.path().to_owned(), lines.clone(), turns.clone());
        std::thread::spawn(move || {
            let mut made = Vec::new();
            loop {
                let turn = turns.fetch_add(1, Ordering::Relaxed);
                if turn >= payments {
                    return made;
                }
                let line = &lines[usize::from(rng.chance("follower", turn, 3))];
                made.extend(pay(&home, &line.url, (rng, turn)));
            }
        })
    });
    let programs: Vec<_> = programs.collect();
    for kill in 1.. {
        let due = kill * payments.min(200) / 3;
        let are_paying = || !programs.iter().all(JoinHandle::is_finished);
        while turns.load(Ordering::Relaxed) < due && are_paying() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        if due >= payments || !are_paying() {
            break;
        }
        let at = usize::from(rng.chance("kill", kill, 2));
        nodes = restarted(nodes, at).await;
        nodes[at].address().clone_into(&mut lines[at].node.lock().unwrap());
    }
    let made = programs.into_iter().flat_map(|program| program.join().unwrap());
    let made: Vec<String> = made.collect();

    let names: BTreeSet<&str> = made.iter().map(String::as_str).collect();
    assert_eq!(names.len(), made.len(), "two programs were told of one payment");
    let coins = done(&nodes[0], &["balance", "coins", &ada.to_string(), "--deadline", "60s"]);
    let printed =
        run(&nodes[0], &["history", "coins", &ada.to_string(), "--limit", "1000000", "-o", "json"]);
    let history: Vec<LedgerPayment> =
        stdout(&printed).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let history: Vec<String> = history.iter().map(|payment| payment.id.to_string()).collect();
    assert_eq!(history.iter().map(String::as_str).collect::<BTreeSet<_>>(), names);
    assert_eq!((history.len(), coins), (made.len(), made.len().to_string()));
    let lost: usize = lines.iter().map(|line| line.lost.load(Ordering::Relaxed)).sum();
    assert!(lost > 0 && made.len() * 2 > payments, "{lost} answers lost, {} made", made.len());
}

/// A script that repeats a payment must not conclude from an outage that it was never made.
#[test]
fn a_payment_with_an_id_has_an_unknown_outcome_without_a_node() {
    let home = tempfile::tempdir().unwrap();
    for name in ["main", "ada"] {
        key(home.path(), name);
    }
    for api in [&[][..], &["--api", "http://127.0.0.1:1"]] {
        for command in [&["send", "coins", "ada", "1"][..], &["stake", "coins", "1"]] {
            let status = |id: &[&str]| {
                let mut program = aether(home.path());
                program.env("AETHER_PASSWORD", "tea").arg("ledger");
                output(program.args(command).args(api).args(id)).status.code()
            };
            assert_eq!(status(&[]), Some(3), "{command:?} {api:?}");
            assert_eq!(status(&["--id", "INVOICE-17"]), Some(4), "{command:?} {api:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_follows_its_node_to_another_port() {
    let node = Node::start("moved", &[]).await;
    let home = tempfile::tempdir().unwrap();
    let [main, ada] = ["main", "ada"].map(|name| key(home.path(), name));
    done(&node, &["init", "coins", "--validators", "1", "--fund", &format!("{main}=9")]);
    let old_port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let current = std::fs::read_to_string(node.data().join("api.json")).unwrap();
    let outdated = current.replace(node.address(), &old_port.local_addr().unwrap().to_string());
    let file = data(home.path()).join("api.json");
    std::fs::write(&file, outdated).unwrap();

    let mut command = aether(home.path());
    command.args(["ledger", "send", "coins", "ada", "1", "--deadline", "60s"]);
    let sending = std::thread::spawn(move || output(command.env("AETHER_PASSWORD", "tea")));
    // The old port answers until the transaction is submitted.
    loop {
        let program = soon("a request", old_port.accept()).await.unwrap().0;
        if forward(program, TcpStream::connect(node.address()).await.unwrap(), true).await.is_err()
        {
            break;
        }
    }
    drop(old_port);
    std::fs::write(&file, current).unwrap();
    let sent = sending.join().unwrap();
    assert!(sent.status.success(), "{}", stderr(&sent));
    assert_eq!(done(&node, &["balance", "coins", &ada.to_string()]), "1");
}

/// Kills and restarts a node.
async fn restarted([one, two]: [Node; 2], at: usize) -> [Node; 2] {
    let (mut killed, other) = if at == 0 { (one, two) } else { (two, one) };
    killed.program.signal("KILL");
    killed.program.ended().await;
    std::fs::remove_file(killed.data().join("api.json")).unwrap();
    let seed = other.client.status().await.unwrap().addresses[0].to_string();
    let again = Node::start_in(killed.home, "payments", &["--seed", &seed]).await;
    if at == 0 { [again, other] } else { [other, again] }
}
