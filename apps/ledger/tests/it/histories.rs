//! Every kind of stored ledger executes its blocks to the same rows for ever. A hash here must
//! never change: members replay old blocks, and compare the results.

use aether_core::Domain;
use aether_ledger::{
    Address, GenesisConfig, Prices, Setup, Testbed,
    tokens::{Call, Tokens},
};

const ROWS: Domain = Domain::new("aether 2027-01 ledger test rows v1");

fn config() -> GenesisConfig {
    let accounts = (0..3).map(|user| (Testbed::address(user), 1000)).collect();
    let prices = Prices { base: 2, ..Prices::default() };
    GenesisConfig { prices, accounts, ..GenesisConfig::default() }
}

/// Makes calls of which some succeed, some are refused, and some depend on the rules.
fn call_some(net: &mut Testbed, round: u64) {
    let pay = |coins| Call::Pay { token: None, to: vec![(Testbed::address(round % 3), coins)] };
    let token = || format!("TOKEN{round}").parse().unwrap();
    let calls = [
        pay(7),
        pay(5000),
        Call::Pay { token: None, to: Vec::new() },
        Call::Pay { token: None, to: vec![(Address::from_bytes([0; 32]), 1)] },
        Call::Issue { token: token(), amount: 50 },
        Call::Burn { token: token(), amount: 20 },
    ];
    for (user, call) in (0..2).flat_map(|user| calls.iter().map(move |call| (user, call))) {
        drop(net.call(user, call));
    }
    let with_unknown_field =
        serde_json::json!({ "issue": { "token": "OTHER", "amount": 1, "y": 2 } });
    drop(net.call(2, &with_unknown_field));
}

/// Takes a ledger through all versions of the rules, and returns a hash of the rows after each.
fn hashes(mut net: Testbed) -> String {
    let hashes = (1..=4).map(|version| {
        if version > 1 {
            net.upgrade(version).unwrap();
        }
        call_some(&mut net, version.into());
        let rows: Vec<&[u8]> = net.rows().iter().flat_map(|(k, v)| [&k[..], v]).collect();
        ROWS.hash(&rows.concat()).to_string()[..8].to_owned()
    });
    hashes.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_kind_of_ledger_keeps_its_rows() {
    let setup = || Setup::from(config()).rules(1);
    let kinds = [
        Testbed::lenient(|| Tokens, 1, config()),
        Testbed::new(|| Tokens, 1, setup().edition(1)),
        Testbed::new(|| Tokens, 1, setup()),
        Testbed::new(|| Tokens, 1, setup().fee_recipient(Testbed::address(9))),
    ];
    assert_eq!(
        kinds.map(hashes),
        [
            "cc79848b e6275262 c792ef78 0c7ddd69",
            "5134c692 c8fbeb5e 9fc0c08b b7fafbdd",
            "63cd38fc 9f25771d f678ad5f aee96441",
            "cd0aaae6 ec94880c 855abd08 386150ea"
        ]
    );
}
