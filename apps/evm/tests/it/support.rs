//! Transactions, and chains on real nodes.

use aether_consensus::{Genesis, Options, Validator, Validators};
use aether_evm::{Address, B256, Bytes, Chain, ChainConfig, Rpc, U256, dev::Key};
use aether_mesh::{Node, Preset};
pub(crate) use aether_wait::{soon, until};
use alloy_consensus::TxEip1559;
use alloy_primitives::{TxKind, hex};
use serde_json::{Value, json};

pub(crate) const CHAIN_ID: u64 = 7;
pub(crate) const GWEI: u128 = 1_000_000_000;

/// Stores the first word of its input in slot 0, and logs it as a topic.
pub(crate) const RECORDER: &[u8] = &hex!("5f35 80 5f55 5f5f a1 00");
/// Jumps in a circle until it has no gas.
pub(crate) const SPINNER: &[u8] = &hex!("5b 5f 56");

pub(crate) fn address(key: usize) -> Address {
    Key::test(key).address()
}

pub(crate) fn word(number: u64) -> B256 {
    U256::from(number).into()
}

/// A chain on which the first four test keys are funded, and the first governs.
pub(crate) fn config() -> ChainConfig {
    let mut config = ChainConfig::new(CHAIN_ID);
    config.accounts = (0..4).map(|key| (address(key), U256::from(1000 * GWEI * GWEI))).collect();
    config.governor = Some(address(0));
    config
}

pub(crate) fn call(nonce: u64, to: Address, input: &[u8]) -> TxEip1559 {
    TxEip1559 {
        chain_id: CHAIN_ID,
        nonce,
        gas_limit: 100_000,
        max_fee_per_gas: GWEI,
        to: to.into(),
        input: Bytes::copy_from_slice(input),
        ..TxEip1559::default()
    }
}

/// Pays one wei to the tenth test key.
pub(crate) fn pay(nonce: u64) -> TxEip1559 {
    TxEip1559 { gas_limit: 21_000, value: U256::ONE, ..call(nonce, address(9), &[]) }
}

pub(crate) fn deploy(nonce: u64, code: &[u8]) -> TxEip1559 {
    let len = u8::try_from(code.len()).expect("the code is short");
    // Copies the code behind these nine bytes, and returns it.
    let input = [&[0x60, len], &hex!("80 6009 5f 39 5f f3")[..], code].concat();
    TxEip1559 { to: TxKind::Create, ..call(nonce, Address::ZERO, &input) }
}

pub(crate) fn sign(key: usize, transaction: TxEip1559) -> Bytes {
    Key::test(key).sign(transaction)
}

/// Starts connected nodes.
pub(crate) async fn nodes(name: &str, count: usize) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..count {
        let node = Node::builder(Preset::Local).mesh(name).spawn().await.expect("it starts");
        for other in &nodes {
            let address = other.addresses().await.expect("it runs").remove(0);
            node.dial(address).await.expect("it runs");
        }
        nodes.push(node);
    }
    nodes
}

/// A member, and a client of it.
pub(crate) struct Member(pub(crate) Rpc);

impl Member {
    /// Starts a chain's validators.
    pub(crate) async fn start(name: &str, count: usize, config: &ChainConfig) -> Vec<Self> {
        Self::start_on(&nodes(name, count).await, name, config).await
    }

    pub(crate) async fn start_on(nodes: &[Node], name: &str, config: &ChainConfig) -> Vec<Self> {
        let keys = nodes.iter().map(|node| Validator { key: node.secret_key().public(), stake: 1 });
        let genesis = Genesis {
            mesh: nodes[0].mesh(),
            name: name.to_owned(),
            time: 0,
            validators: Validators::new(keys).expect("the keys differ"),
            application: config.encode(),
        };
        let mut members = Vec::new();
        for node in nodes {
            let chain = Chain::open(node, &genesis, Options::default()).await.expect("it opens");
            members.push(Self(Rpc::new(chain)));
        }
        for member in &members {
            until("the genesis block", async || member.0.chain().block_number().is_some()).await;
        }
        members
    }

    pub(crate) async fn respond(&self, request: Value) -> Value {
        let answer = self.0.handle(request.to_string().as_bytes()).await;
        serde_json::from_str(&answer).expect("the answer is JSON")
    }

    pub(crate) async fn ask(&self, method: &str, params: Value) -> Value {
        let mut answer = self.respond(json!({ "id": 1, "method": method, "params": params })).await;
        assert!(answer.get("error").is_none(), "{method}: {answer}");
        answer["result"].take()
    }

    /// Returns the code and the message of a request's error.
    pub(crate) async fn error(&self, method: &str, params: Value) -> String {
        let answer = self.respond(json!({ "id": 1, "method": method, "params": params })).await;
        let message = answer["error"]["message"].as_str();
        format!("{} {}", answer["error"]["code"], message.unwrap_or_else(|| panic!("{answer}")))
    }

    /// Sends a transaction, and returns its receipt.
    pub(crate) async fn send(&self, key: usize, transaction: TxEip1559) -> Value {
        self.ask("eth_sendRawTransactionSync", json!([sign(key, transaction), 60_000])).await
    }

    /// Submits transactions, and waits until all are in blocks.
    pub(crate) async fn execute(&self, transactions: Vec<Bytes>) {
        for pending in self.0.chain().submit(transactions).await.expect("it runs") {
            let outcome = soon("a transaction", pending.expect("it is valid").wait()).await;
            assert_eq!(outcome, Some(Ok(())));
        }
    }
}
