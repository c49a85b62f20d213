//! Applies what a hostile leader proposes to members that run through, restart, and start from a
//! snapshot. None may panic, and all must agree.

#![no_main]

use aether_consensus::conformance;
use aether_evm::{Address, Bytes, ChainConfig, Command, GOVERNANCE, Machine, U256, dev::Key};
use alloy_consensus::{TxEip1559, TxLegacy};
use libfuzzer_sys::fuzz_target;

/// Returns the code that deploys `code`, by copying what follows these ten bytes.
fn deployer(code: &[u8]) -> Bytes {
    let [high, low] = u16::try_from(code.len()).unwrap_or(u16::MAX).to_be_bytes();
    [&[0x61, high, low, 0x80, 0x60, 0x0a, 0x5f, 0x39, 0x5f, 0xf3], code].concat().into()
}

/// Returns a command. Most are signed transactions with the next nonce, so that they are executed.
fn command(kind: u8, choice: u8, bytes: &[u8], nonce: &mut u64) -> Command {
    let key = Key::test(0);
    let input = Bytes::copy_from_slice(bytes);
    let contract = key.address().create(u64::from(choice) % (*nonce + 1));
    let (to, input) = match kind % 10 {
        0 => return Command::Tick,
        1 if choice < 128 => return Command::Ballot(input),
        1 => return Command::Ballot([b"aether evm votes\n", bytes].concat().into()),
        2 if choice >= 128 => {
            return Command::Transaction([b"aether evm dev\n", bytes].concat().into());
        }
        2 => return Command::Transaction(input),
        3 => {
            // Any nonce, price and value, which mostly can't be paid.
            let value = U256::try_from_be_slice(bytes).unwrap_or(U256::MAX);
            let gas_price = value.wrapping_to();
            let odd = TxLegacy {
                nonce: choice.into(),
                gas_limit: 60_000,
                gas_price,
                value,
                ..TxLegacy::default()
            };
            return Command::Transaction(Key::test(1).sign(odd));
        }
        4 => (None, input),
        5 | 6 => (None, deployer(bytes)),
        7 => (Some(Address::with_last_byte(choice % 18)), input),
        8 if choice >= 128 => (Some(GOVERNANCE), input),
        _ => (Some(contract), input),
    };
    *nonce += 1;
    Command::Transaction(key.sign(TxEip1559 {
        chain_id: 1,
        nonce: *nonce - 1,
        gas_limit: 300_000,
        max_fee_per_gas: 1_000_000_000,
        to: to.into(),
        value: U256::from(choice % 3),
        input,
        ..TxEip1559::default()
    }))
}

fuzz_target!(|proposals: [Vec<(u8, u8, &[u8])>; 3]| {
    let mut config = ChainConfig::new(1).with_rules(1 + proposals[0].len() as u64 % 2);
    config.is_dev = config.rules == 2 && proposals[1].len() % 2 == 1;
    config.governor = Some(Key::test(0).address());
    config.accounts = [0, 1].map(|key| (Key::test(key).address(), U256::MAX >> 1)).into();
    let mut nonce = 0;
    let blocks = proposals.map(|proposal| {
        let short = proposal.into_iter().filter(|(_, _, bytes)| bytes.len() < 50_000).take(64);
        short.map(|(kind, choice, bytes)| command(kind, choice, bytes, &mut nonce)).collect()
    });
    conformance::check(|| Machine::new(config.clone()), blocks).expect("the members agree");
});
