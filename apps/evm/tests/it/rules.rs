//! Scheduling new rules.

use aether_consensus::{Context, Group, Options, State, StateMachine, View};
use aether_evm::{Bytes, Chain, Command, GOVERNANCE, Machine, RULES, Rpc, U256};
use alloy_consensus::TxEip1559;
use alloy_primitives::keccak256;
use serde_json::json;

use crate::support::{Member, address, call, config, nodes, pay, sign, until, word};

fn schedule(nonce: u64, version: U256, block: u64) -> TxEip1559 {
    let selector = keccak256("schedule(uint256,uint256)");
    let input = [&selector[..4], &version.to_be_bytes::<32>()[..], &word(block)[..]].concat();
    TxEip1559 { gas_limit: 200_000, ..call(nonce, GOVERNANCE, &input) }
}

/// Schedules a version, and pays until its block has passed. Returns the governor's next nonce.
async fn pass_upgrade(member: &Member, mut nonce: u64, version: U256) -> u64 {
    let chain = member.0.chain();
    let block = chain.block_number().expect("it runs") + 12;
    assert_eq!(member.send(0, schedule(nonce, version, block)).await["status"], "0x1");
    while chain.block_number() <= Some(block) {
        nonce += 1;
        member.send(0, pay(nonce)).await;
    }
    nonce + 1
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_that_no_quorum_has_never_begin_and_can_be_cancelled() {
    let member = Member::start("typo", 1, &config()).await.remove(0);
    let by_other = member.send(1, schedule(0, U256::from(2), 1000)).await;
    assert_eq!(by_other["status"], "0x0", "only the governor may");
    let data = Bytes::copy_from_slice(&keccak256("rules()")[..4]);
    let mut nonce = 0;
    for version in [U256::MAX, U256::from(RULES + 1), U256::from(RULES)] {
        nonce = pass_upgrade(&member, nonce, version).await;
        let rules = member.ask("eth_call", json!([{ "to": GOVERNANCE, "data": data }])).await;
        assert_eq!(rules, json!(word(RULES)));
    }
}

/// A later release, whose next version executes as the latest does.
struct Later(Machine);

impl StateMachine for Later {
    type Command = Command;
    type Reply = <Machine as StateMachine>::Reply;

    fn rules(&self) -> u64 {
        RULES + 1
    }

    fn is_proved(&self, key: &[u8]) -> bool {
        self.0.is_proved(key)
    }

    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.0.begin(context, state);
    }

    fn apply(&self, context: &Context<'_>, command: Command, state: &mut State<'_>) -> Self::Reply {
        self.0.apply(context, command, state)
    }

    fn end(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.0.end(context, state);
    }

    fn wants_quorum_rules(
        &self,
        version: u64,
        commands: &mut dyn Iterator<Item = Command>,
        state: &View<'_>,
    ) -> bool {
        self.0.wants_quorum_rules(version, commands, state)
    }

    fn on_quorum_rules(&self, context: &Context<'_>, version: u64, state: &mut State<'_>) {
        self.0.on_quorum_rules(context, version, state);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_stops_before_rules_that_it_lacks() {
    let nodes = nodes("upgrade", 2).await;
    let first = Member::start_on(&nodes[..1], "upgrade", &config()).await.remove(0);
    pass_upgrade(&first, 0, U256::from(RULES + 1)).await;
    let group = first.0.chain().group().clone();
    let genesis = group.genesis().clone();
    let chain = Chain::open(&nodes[1], &genesis, Options::default()).await.unwrap();
    let follower = Member(Rpc::new(chain.clone()));
    let last = first.0.chain().block_number();
    until("the latest block", async || chain.block_number() >= last).await;
    until("the end of syncing", async || follower.ask("eth_syncing", json!([])).await == false)
        .await;

    group.shutdown().await;
    let is_cut_off = async || follower.ask("eth_syncing", json!([])).await.is_object();
    until("the follower to miss its validator", is_cut_off).await;
    let later = Later(Machine::new(config()));
    let later = Group::open(&nodes[0], &genesis, later, Options::default()).await.unwrap();
    for nonce in 0..5 {
        later.submit(&Command::Transaction(sign(1, pay(nonce)))).await.unwrap().reply.unwrap();
    }
    until("the member to stop", async || chain.block_number().is_none()).await;
    for (method, params) in [
        ("eth_blockNumber", json!([])),
        ("eth_syncing", json!([])),
        ("eth_getBalance", json!([address(0)])),
        ("eth_getTransactionCount", json!([address(0), "pending"])),
        ("eth_getTransactionReceipt", json!([word(1)])),
        ("eth_getTransactionByHash", json!([word(1)])),
        ("eth_getLogs", json!([{}])),
        ("eth_newBlockFilter", json!([])),
        ("eth_sendRawTransaction", json!([sign(2, pay(0))])),
    ] {
        assert!(follower.error(method, params).await.starts_with("-32000"), "{method}");
    }
}
