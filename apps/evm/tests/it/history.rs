//! Members of one chain that keep more or less of its history.

use std::time::Duration;

use aether_consensus::{
    Context, Genesis, Group, Options, State, StateMachine, Validator, Validators,
};
use aether_evm::{
    B256, Bytes, Chain, ChainConfig, ChainError, ChainOptions, Command, GOVERNANCE, Machine,
    Retention, Rpc,
    proofs::{Fact, Subject},
};
use aether_mesh::Node;
use aether_store::{Batch, Durability};
use alloy_primitives::{U64, keccak256};
use serde_json::{Value, json};

use crate::support::{Member, RECORDER, address, call, config, deploy, nodes, sign, soon, word};

const MINUTE: Duration = Duration::from_secs(60);

pub(crate) fn genesis_of(validators: &[Node], name: &str, config: &ChainConfig) -> Genesis {
    let keys =
        validators.iter().map(|node| Validator { key: node.secret_key().public(), stake: 1 });
    Genesis {
        mesh: validators[0].mesh(),
        name: name.to_owned(),
        time: 0,
        validators: Validators::new(keys).expect("the keys differ"),
        application: config.encode(),
    }
}

/// Seals a block for each command, at a minute so far ahead that no real tick adds one later.
struct Hurried(Machine);

impl StateMachine for Hurried {
    type Command = Vec<(u64, Command)>;
    type Reply = ();

    fn is_proved(&self, key: &[u8]) -> bool {
        self.0.is_proved(key)
    }

    fn apply(&self, context: &Context<'_>, all: Self::Command, state: &mut State<'_>) {
        for (minute, command) in all {
            let context = Context { time: 9_000_000_000_000 + minute * 60_000, ..*context };
            self.0.begin(&context, state);
            assert_eq!(self.0.apply(&context, command, state), Ok(()));
            self.0.end(&context, state);
            self.0.on_quorum_rules(&context, 2, state);
        }
    }
}

/// The minutes with a transaction. Rules 2 begin at block 12.
const BUSY: [u64; 10] = [1, 2, 3, 10, 20, 279, 285, 290, 295, 299];

fn transaction(nonce: u64) -> Bytes {
    let schedule = [&keccak256("schedule(uint256,uint256)")[..4], &word(2)[..], &word(12)[..]];
    let unsigned = match nonce {
        0 => deploy(0, RECORDER),
        1 => call(1, GOVERNANCE, &schedule.concat()),
        _ => call(nonce, address(0).create(0), word(nonce).as_slice()),
    };
    sign(0, unsigned)
}

fn command(minute: u64) -> (u64, Command) {
    let nonce = BUSY.iter().position(|busy| *busy == minute);
    (minute, nonce.map_or(Command::Tick, |nonce| Command::Transaction(transaction(nonce as u64))))
}

fn local_rows(node: &Node, genesis: &Genesis) -> Vec<(Vec<u8>, Vec<u8>)> {
    let prefix = [genesis.id().expect("it is valid").as_hash().as_ref(), &[20][..]].concat();
    let rows = node.store().keyspace("groups").expect("it opens").prefix(&prefix);
    rows.flatten().map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

/// Executes some minutes. The member `skipping` is left as if a snapshot had taken it past them.
async fn pass(
    members: &[(&Node, Retention)],
    genesis: &Genesis,
    minutes: std::ops::Range<u64>,
    skipping: &Node,
) {
    let before = local_rows(skipping, genesis);
    let mut groups = Vec::new();
    for (node, retention) in members {
        let config = ChainConfig::decode(&genesis.application).expect("it is a chain");
        let machine = Hurried(Machine::keeping(config, *retention));
        groups
            .push(Group::open(node, genesis, machine, Options::default()).await.expect("it opens"));
    }
    soon("the blocks", groups[0].submit(&minutes.map(command).collect())).await.expect("it runs");
    for group in &groups {
        soon("the same state", group.query(|_, _| ())).await.expect("it agrees");
    }
    for group in groups {
        group.shutdown().await;
    }
    let rows = skipping.store().keyspace("groups").expect("it opens");
    let mut removing = Batch::new();
    for (key, _) in local_rows(skipping, genesis) {
        removing.remove(&rows, key);
    }
    let mut restoring = Batch::new();
    for (key, value) in before {
        restoring.put(&rows, key, &value);
    }
    for batch in [removing, restoring] {
        skipping.store().commit(batch, Durability::Buffered).await.expect("it is stored");
    }
}

/// Returns every kind of request about a transaction and its block.
fn requests(nonce: u64, receipt: &Value) -> Value {
    let number = &receipt["blockNumber"];
    let hash = &receipt["transactionHash"];
    let recorder = address(0).create(0);
    // Returns the hash of the block 200 before.
    let look_back = json!({ "data": "0x60c84303405f5260205ff3" });
    let all = [
        ("eth_getBlockByNumber", json!([number, true])),
        ("eth_getBlockByHash", json!([receipt["blockHash"], false])),
        ("eth_getBlockReceipts", json!([number])),
        ("eth_getBlockTransactionCountByNumber", json!([number])),
        ("eth_getTransactionByBlockNumberAndIndex", json!([number, "0x0"])),
        ("eth_getTransactionByHash", json!([hash])),
        ("eth_getTransactionReceipt", json!([hash])),
        ("eth_getLogs", json!([{ "fromBlock": number, "address": recorder }])),
        ("eth_getLogs", json!([{ "fromBlock": number, "topics": [word(nonce)] }])),
        ("eth_getLogs", json!([{ "blockHash": receipt["blockHash"] }])),
        ("eth_feeHistory", json!(["0x1", number, [50]])),
        ("eth_getTransactionCount", json!([address(0), number])),
        ("eth_getStorageAt", json!([recorder, "0x0", number])),
        ("eth_call", json!([look_back, number])),
        ("debug_traceTransaction", json!([hash, { "tracer": "callTracer" }])),
        ("debug_traceBlockByNumber", json!([number, { "tracer": "callTracer" }])),
        ("ots_getBlockDetails", json!([number])),
        ("ots_getTransactionBySenderAndNonce", json!([address(0), U64::from(nonce)])),
        ("ots_searchTransactionsAfter", json!([address(0), number, 1])),
    ];
    all.iter()
        .map(|(name, params)| json!({ "id": name, "method": name, "params": params }))
        .collect()
}

/// Checks that a member answers as the archive does, or says that it can't. Returns a mark for each
/// transaction: whether it has all about it (`#`), its block (`b`), or not even that (`-`).
async fn compare(archive: &Member, member: &Member) -> String {
    let mut marks = String::new();
    for nonce in 0..BUSY.len() as u64 {
        let hash = keccak256(transaction(nonce));
        let asked = requests(nonce, &archive.ask("eth_getTransactionReceipt", json!([hash])).await);
        let expected = archive.respond(asked.clone()).await;
        assert_eq!(expected[11]["result"], json!(U64::from(nonce + 1)));
        let answers = member.respond(asked).await;
        for (at, answer) in answers.as_array().expect("it is a batch").iter().enumerate() {
            assert!(!expected[at]["result"].is_null(), "{}", expected[at]);
            let is_lacking = answer["error"].to_string().contains("evm.keep_");
            assert!(is_lacking || *answer == expected[at], "{answer}, not {}", expected[at]);
        }
        let has_block = answers[0] == expected[0];
        marks.push(if answers == expected {
            '#'
        } else if has_block {
            'b'
        } else {
            '-'
        });
    }
    assert!(member.ask("eth_getTransactionReceipt", json!([B256::ZERO])).await.is_null());
    marks
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_answers_like_an_archive_or_says_what_it_lacks() {
    let nodes = nodes("history", 4).await;
    let mut config = config().with_rules(1);
    config.history = 3 * MINUTE;
    let genesis = genesis_of(&nodes[..1], "history", &config);
    let mut window = Retention::default();
    window.blocks = Some(12 * MINUTE);
    let all = Retention::ARCHIVE;
    let kept: Vec<_> = nodes.iter().zip([all, window, all, all]).collect();
    pass(&kept, &genesis, 1..283, &nodes[3]).await;
    pass(&kept, &genesis, 283..300, &nodes[2]).await;
    let mut members = Vec::new();
    for (node, retention) in kept {
        let chain =
            Chain::open(node, &genesis, ChainOptions { group: Options::default(), retention })
                .await;
        members.push(Member(Rpc::new(chain.unwrap())));
    }
    for member in &members {
        soon("the validator", member.0.chain().group().query(|_, _| ())).await.unwrap();
    }
    for (member, marks) in members[1..].iter().zip(["-------bb#", "bbbbbb----", "------####"]) {
        assert_eq!(compare(&members[0], member).await, marks);
    }
    // What is pruned is gone from the disk: each key but those of the notes has a recent number.
    for (key, _) in
        local_rows(&nodes[1], &genesis).iter().filter(|(key, _)| !b"KL".contains(&key[33]))
    {
        let end = if key[33] == b't' { key.len() - 8 } else { key.len() };
        assert!(u64::from_be_bytes(*key[..end].last_chunk().unwrap()) > 285, "{key:?}");
    }
    let agreed = members[0]
        .0
        .chain()
        .group()
        .query(|_, view| b"htloipq".map(|kind| view.scan(&[kind]).len()));
    assert_eq!(agreed.await.unwrap(), [257, 0, 0, 0, 0, 0, 0]);

    let old = Subject::Receipt(keccak256(transaction(2)));
    let proof = soon("a proof", members[0].0.chain().prove(old)).await.unwrap().unwrap();
    let read = |value| Fact::read(&proof.key, value, proof.inclusion.as_ref());
    assert!(matches!(read(proof.row.value.as_deref()), Some(Fact::Receipt { block: 3, .. })));
    assert_eq!(read(Some(&[0; 32])), None);
    assert!(matches!(members[1].0.chain().prove(old).await, Err(ChainError::NotKept(_))));
}
