//! The state machine, without a network.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_consensus::{Context, State, StateMachine, View, conformance};
use aether_evm::{Address, Bytes, ChainConfig, Command, Machine, RULES, Refusal, U256, dev::Key};
use alloy_consensus::{Header, TxEip1559, TxEnvelope, TxLegacy};
use alloy_eips::eip2718::{Decodable2718 as _, Encodable2718 as _};
use alloy_primitives::{Signature, b256, keccak256};
use proptest::{collection::vec, prelude::*};

use crate::support::{GWEI, RECORDER, SPINNER, address, call, config, deploy, pay, sign, word};

/// What a run has left.
#[derive(Debug, Default)]
struct Outcome {
    replies: Vec<Result<(), Refusal>>,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Outcome {
    fn with_prefix(&self, prefix: u8) -> impl Iterator<Item = &Vec<u8>> {
        self.rows.iter().filter(move |(key, _)| key[0] == prefix).map(|(_, value)| value)
    }

    fn headers(&self) -> Vec<Header> {
        let decode = |bytes| alloy_rlp::decode_exact(bytes).expect("it is a header");
        self.with_prefix(b'h').map(decode).collect()
    }
}

/// Runs the machine with blocks that are `interval` apart, and records what it does.
struct Recorded {
    machine: Machine,
    interval: u64,
    outcome: Arc<Mutex<Outcome>>,
}

impl Recorded {
    const fn timed<'a>(&self, context: &Context<'a>) -> Context<'a> {
        Context { time: 1_800_000_000_000 + context.height * self.interval, ..*context }
    }
}

impl StateMachine for Recorded {
    type Command = Command;
    type Reply = ();

    fn is_proved(&self, key: &[u8]) -> bool {
        self.machine.is_proved(key)
    }

    fn max_command(&self, state: &View<'_>) -> usize {
        self.machine.max_command(state)
    }

    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.machine.begin(&self.timed(context), state);
    }

    fn apply(&self, context: &Context<'_>, command: Command, state: &mut State<'_>) {
        let reply = self.machine.apply(&self.timed(context), command, state);
        self.outcome.lock().expect("no panic holds it").replies.push(reply);
    }

    fn end(&self, context: &Context<'_>, state: &mut State<'_>) {
        self.machine.end(&self.timed(context), state);
        self.outcome.lock().expect("no panic holds it").rows = state.local().scan(&[]);
    }
}

/// Applies blocks to members that run through, restart and start from a snapshot. They must agree.
fn run(config: &ChainConfig, interval: u64, blocks: Vec<Vec<Command>>) -> Outcome {
    let outcome = Arc::<Mutex<Outcome>>::default();
    let first = Mutex::new(Some(Arc::clone(&outcome)));
    let make = || {
        let outcome = first.lock().expect("no panic holds it").take().unwrap_or_default();
        Recorded { machine: Machine::new(config.clone()), interval, outcome }
    };
    conformance::check(make, blocks).expect("the members agree");
    std::mem::take(&mut outcome.lock().expect("no panic holds it"))
}

fn by(key: usize, transaction: TxEip1559) -> Command {
    Command::Transaction(sign(key, transaction))
}

/// A change of this hash is a fork: it needs a new version of the rules.
#[test]
fn the_hashes_of_blocks_never_change() {
    let recorder = address(0).create(0);
    let keyless = TxLegacy {
        gas_price: 2 * GWEI,
        gas_limit: 21_000,
        to: address(9).into(),
        ..TxLegacy::default()
    };
    let blocks = vec![
        vec![by(0, deploy(0, RECORDER)), by(1, pay(0)), by(0, deploy(1, SPINNER))],
        vec![
            by(0, call(2, recorder, word(5).as_slice())),
            Command::Transaction(Key::test(2).sign(keyless)),
        ],
        vec![Command::Tick],
        vec![by(0, call(3, address(0).create(1), &[])), by(0, call(4, recorder, &[]))],
    ];
    let outcome = run(&config().with_rules(1), 1000, blocks);
    assert!(outcome.replies.iter().all(Result::is_ok), "{:?}", outcome.replies);
    let headers = outcome.headers();
    assert_eq!(headers.len(), 5);
    assert_eq!(
        headers[4].hash_slow(),
        b256!("0xad6b79b06fb57645c979f388a26966659c0248ff8cc170e2692e61b747d5806d")
    );
}

#[test]
fn an_invalid_transaction_is_left_out_and_changes_nothing() {
    let signed = TxEnvelope::decode_2718_exact(&sign(0, pay(1))).unwrap();
    let TxEnvelope::Eip1559(signed) = signed else { panic!("it has that type") };
    let (unsigned, low, _) = signed.into_parts();
    let order = U256::from_be_bytes(secp256k1::constants::CURVE_ORDER);
    let high = Signature::new(low.r(), order - low.s(), !low.v());
    let twin = TxEnvelope::new_unhashed(unsigned.into(), high).encoded_2718();
    let invalid = [
        (sign(0, pay(0)), "nonce too low: next nonce 1, tx nonce 0"),
        (sign(0, pay(2)), "nonce too high"),
        (sign(5, pay(0)), "insufficient funds"),
        (sign(0, TxEip1559 { chain_id: 8, ..pay(1) }), "invalid chain id"),
        (sign(0, TxEip1559 { gas_limit: 20_999, ..pay(1) }), "intrinsic gas too low"),
        (sign(0, TxEip1559 { gas_limit: 17_000_000, ..pay(1) }), "gas limit too high"),
        (sign(0, TxEip1559 { max_fee_per_gas: GWEI - 1, ..pay(1) }), "less than block base fee"),
        (sign(0, TxEip1559 { value: U256::MAX, ..pay(1) }), "insufficient funds"),
        (twin.into(), "invalid sender"),
        ([&sign(0, pay(1))[..], &[0]].concat().into(), "rlp"),
        (Bytes::from([3, 0xc0]), "type not supported"),
        (Bytes::new(), "too short"),
    ];
    let commands = invalid.iter().map(|(raw, _)| Command::Transaction(raw.clone())).collect();
    let outcome = run(&config(), 1000, vec![vec![by(0, pay(0))], commands]);
    for ((_, expected), reply) in invalid.iter().zip(&outcome.replies[1..]) {
        assert!(reply.clone().unwrap_err().to_string().contains(expected), "{expected}: {reply:?}");
    }
    assert_eq!(outcome.rows, run(&config(), 1000, vec![vec![by(0, pay(0))]]).rows);
}

#[test]
fn a_block_takes_no_more_than_its_gas() {
    let mut config = config();
    config.gas_limit = 1_000_000;
    let spin =
        |nonce| by(0, TxEip1559 { gas_limit: 600_000, ..call(nonce, address(0).create(0), &[]) });
    let blocks =
        vec![vec![by(0, deploy(0, SPINNER)), spin(1), spin(2), by(1, pay(0))], vec![spin(2)]];
    for rules in 1..=RULES {
        let outcome = run(&config.clone().with_rules(rules), 1000, blocks.clone());
        assert_eq!(outcome.replies, [Ok(()), Ok(()), Err(Refusal::BlockFull), Ok(()), Ok(())]);
        assert_eq!(outcome.headers()[2].gas_used, 600_000);
    }
}

#[test]
fn eight_quick_blocks_follow_a_transaction_and_then_one_a_minute() {
    let ticks = std::iter::repeat_n(vec![Command::Tick, Command::Tick], 22);
    let outcome = run(
        &config().with_rules(1),
        5000,
        [vec![by(0, pay(0))]].into_iter().chain(ticks).collect(),
    );
    let headers = outcome.headers();
    let pauses: Vec<_> =
        headers.windows(2).map(|pair| pair[1].timestamp - pair[0].timestamp).collect();
    assert_eq!(pauses, [0, 5, 5, 5, 5, 5, 5, 5, 5, 60]);
}

#[test]
fn past_state_expires() {
    let mut config = config().with_rules(1);
    config.history = Duration::from_secs(3);
    let kept = |blocks: u64| {
        let outcome =
            run(&config, 1000, (0..blocks).map(|nonce| vec![by(0, pay(nonce))]).collect());
        (outcome.with_prefix(b'p').count(), outcome.with_prefix(b'q').count())
    };
    assert_eq!(kept(6), (12, 4));
    assert_eq!(kept(12), (12, 4));
}

/// Random code, which mostly pushes and uses small numbers so that it gets somewhere.
fn code() -> impl Strategy<Value = Vec<u8>> {
    let push = (0..24_u8).prop_map(|number| vec![0x60, number]);
    let effects = vec![0x52, 0x54, 0x55, 0x5d, 0xa1, 0xf0, 0xf1, 0xf4, 0xf5, 0xfa, 0xfd, 0xff];
    let effect = prop::sample::select(effects).prop_map(|operation| vec![0x5a, operation]);
    vec(prop_oneof![8 => push, 1 => effect, 1 => vec(any::<u8>(), 1)], 0..100)
        .prop_map(|all| all.concat())
}

/// Makes a command of a kind, which may use up the nonce.
fn hostile(kind: u8, bytes: &[u8], nonce: &mut u64) -> Command {
    let pick = bytes.len() as u64;
    let transaction = match kind {
        0 => return Command::Tick,
        1 => return Command::Ballot(Bytes::copy_from_slice(bytes)),
        2 => return Command::Transaction(Bytes::copy_from_slice(bytes)),
        3 => {
            let mut raw = sign(0, pay(*nonce)).to_vec();
            let at = usize::from(keccak256(bytes)[0]) % raw.len();
            raw[at] ^= 1 << (pick % 8);
            return Command::Transaction(raw.into());
        }
        4 => deploy(*nonce, bytes),
        5 => TxEip1559 { input: Bytes::copy_from_slice(bytes), ..deploy(*nonce, &[]) },
        6 => call(*nonce, Address::with_last_byte((pick % 18) as u8), bytes),
        _ => call(*nonce, address(0).create(pick % (*nonce + 1)), bytes),
    };
    *nonce += 1;
    by(0, TxEip1559 { gas_limit: 300_000, value: U256::from(pick % 3), ..transaction })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(
        std::env::var("AETHER_SEEDS").map_or(8, |seeds| seeds.parse().expect("it is a number"))
    ))]

    #[test]
    fn no_proposal_stops_or_splits_the_members(blocks in vec(vec((0..9_u8, code()), 0..24), 1..5)) {
        let mut nonce = 0;
        let mut command = |(kind, bytes): &(u8, Vec<u8>)| hostile(*kind, bytes, &mut nonce);
        let blocks = blocks.iter().map(|block| block.iter().map(&mut command).collect()).collect();
        let outcome = run(&config(), 300, blocks);
        prop_assert_eq!(outcome.with_prefix(b'x').count() as u64, nonce);
        let headers = outcome.headers();
        prop_assert!(headers.windows(2).all(|pair| pair[1].parent_hash == pair[0].hash_slow()));
    }
}
