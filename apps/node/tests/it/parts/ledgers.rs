//! A ledger's faucet, months and redemptions.

use std::net::IpAddr;

use aether_core::{Hash, PublicKey};
use aether_ledger::TransactionId;
use aether_node_chains::ledgers::{
    commands::{faucet::client_address, history::month},
    routes::redemptions::{Change, Scan},
};
use axum::http::HeaderMap;

#[test]
fn only_a_trusted_proxy_names_the_client() {
    let proxy = IpAddr::from([127, 0, 0, 1]);
    let mut headers = HeaderMap::new();
    assert_eq!(client_address(proxy, &headers, &[proxy]), proxy);
    headers.insert("x-forwarded-for", "192.0.2.9, 192.0.2.1".parse().unwrap());
    assert_eq!(client_address(proxy, &headers, &[proxy]), IpAddr::from([192, 0, 2, 1]));
    assert_eq!(client_address(proxy, &headers, &[]), proxy);
}

#[test]
fn a_month_ends_where_the_next_begins() {
    assert_eq!(month("1970-01"), Ok(0..31 * 86_400_000));
    assert_eq!(month("2026-12").unwrap().end, month("2027-01").unwrap().start);
    for wrong in ["2026", "2026-13", "2026-00", "2026-12-01", "12-2026", "x-y"] {
        assert!(month(wrong).is_err(), "{wrong}");
    }
    assert!(month(&format!("{}-12", u64::MAX)).is_err());
    assert!(month(&format!("2026-{}", u64::MAX)).is_err());
}

const VALIDATOR: PublicKey = PublicKey::from_bytes([1; 32]);
const ID: TransactionId = TransactionId(Hash::from_bytes([2; 32]));
const STAKE: Change = Change::Staked { validator: VALIDATOR, coins: 1000 };
const REDEEM: Change = Change::Redeemed { validator: VALIDATOR, id: ID };

fn redeemed(mut scan: Scan, changes: &[Change]) -> Option<u64> {
    changes.iter().for_each(|change| scan.apply(*change));
    scan.redeemed.get(&ID).copied()
}

#[test]
fn a_redemption_pays_what_was_staked_before_it_less_one_slash_for_each_epoch() {
    let offence = |epoch| Change::Equivocated { validator: VALIDATOR, epoch };
    for (changes, coins) in [
        (&[STAKE, STAKE, REDEEM][..], 2000),
        (&[STAKE, REDEEM, STAKE, offence(0)], 1000),
        (&[STAKE, offence(0), offence(0), REDEEM], 900),
        (&[STAKE, offence(0), offence(1), REDEEM], 810),
        (&[offence(0), STAKE, offence(0), REDEEM], 1000),
    ] {
        let scan = Scan { slashed_percent: 10, ..Scan::default() };
        assert_eq!(redeemed(scan, changes), Some(coins));
    }
}

#[test]
fn an_amount_is_unknown_if_skipped_blocks_may_have_changed_it() {
    let late = || Scan { may_lack_calls: true, ..Scan::default() };
    assert_eq!(redeemed(late(), &[STAKE, REDEEM]), None);
    let all_calls = [Change::FirstCall, STAKE, REDEEM];
    assert_eq!(redeemed(late(), &all_calls), Some(1000));
    assert_eq!(redeemed(Scan { maybe_slashed: [VALIDATOR].into(), ..late() }, &all_calls), None);
}
