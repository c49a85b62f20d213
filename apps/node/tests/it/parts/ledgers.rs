//! A ledger's faucet and months.

use std::net::IpAddr;

use aether_node_chains::ledgers::commands::{faucet::client_address, history::month};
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
