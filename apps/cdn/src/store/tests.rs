//! The store against a list of what it was given.

use std::{collections::BTreeMap, sync::Weak, time::SystemTime};

use http::{HeaderMap, StatusCode};

use super::*;
use crate::{
    body::SharedBody,
    clock::generation,
    purge::{KeyPurge, Scope, Sites, Tags},
    rules::{
        control::Control,
        freshness::{Defaults, Policy, Times},
        storing::Audience,
        vary::Selection,
    },
};

const NOW: SystemTime = SystemTime::UNIX_EPOCH;

fn response(key: &Arc<str>, tags: Tags) -> Arc<Stored> {
    let (status, fields) = (StatusCode::OK, HeaderMap::new());
    let times = Times { asked: NOW, came: NOW };
    Arc::new(Stored {
        key: Arc::clone(key),
        policy: Policy::new(status, &fields, &Control::default(), times, Defaults::default()),
        status,
        fields,
        selection: Selection::default(),
        spelling: None,
        base: None,
        partition: 0,
        is_joinable: false,
        generation: generation(),
        slices: None,
        feed: Weak::new(),
        audience: Audience::All,
        content: SharedBody::from_chunks([]),
        len: Some(0),
        tags,
        name: None,
    })
}

#[test]
fn nobody_asks_for_what_has_come_since_it_was_looked_for() {
    let store = Arc::new(ResponseStore::new(Eviction::default(), 1 << 20, 4));
    let keys = RowKeys::new("a/".into(), Some("http://b"));
    let FlightRole::Leader(flight) = store.join_flight(&keys, 0, None) else {
        panic!("nobody asks yet")
    };
    assert!(matches!(store.join_flight(&keys, 0, None), FlightRole::Follower(_)));
    assert!(flight.store(response(&keys.own, Tags::default())));
    drop(flight);
    assert!(matches!(store.join_flight(&keys, 0, None), FlightRole::Changed));
    let known = store.get(&keys);
    assert!(matches!(store.join_flight(&keys, 0, known.as_ref()), FlightRole::Leader(_)));
}

/// A row's site, path, host and tag.
type Facts = [&'static str; 4];

/// Fills a store with more rows than a purge takes at a time, each with a derived row.
fn filled(memory: u64) -> (Arc<ResponseStore>, BTreeMap<Arc<str>, Facts>) {
    let store = Arc::new(ResponseStore::new(Eviction::default(), memory, 4));
    let mut rows = BTreeMap::new();
    for site in ["a", "a.b", "c"] {
        for path in ["/", "/x", "/x!", "/x/y", "/x?q", "/z"] {
            for host in ["", "h", "h.i", "j"] {
                let base = format!("http://{host}:81");
                let base = (!host.is_empty()).then_some(&*base);
                let key = RowKeys::new(format!("{site}{path}").into(), base).own;
                let tag = ["red", "reddish", "blue"][rows.len() % 3];
                for key in [keys::derived(&key, 1, 0), key] {
                    store.solo_flight(&key).store(response(&key, [tag].into_iter().collect()));
                    rows.insert(key, [site, path, host, tag]);
                }
            }
        }
    }
    (store, rows)
}

#[test]
fn every_kind_of_purge_removes_its_rows_and_no_others() {
    let text = str::to_owned;
    let sites =
        [Sites::One(text("a")), Sites::StartingWith(text("a")), Sites::StartingWith(text(""))];
    let scopes = [
        Scope::Address(text("/x")),
        Scope::Prefix(text("/x")),
        Scope::Tag(text("red")),
        Scope::All,
    ];
    for (sites, scope) in sites.iter().flat_map(|sites| scopes.iter().map(move |one| (sites, one)))
    {
        for only in [None, Some("h")] {
            let is_purged = |[site, path, host, tag]: Facts| {
                let has_site = match sites {
                    Sites::One(name) => site == name,
                    Sites::StartingWith(start) => site.starts_with(start),
                };
                let is_in_scope = match scope {
                    Scope::Address(_) => path == "/x",
                    Scope::Prefix(_) => path.starts_with("/x"),
                    Scope::Tag(_) => tag == "red",
                    Scope::All => true,
                };
                has_site && is_in_scope && only.is_none_or(|only| host == only || host.is_empty())
            };
            let (store, rows) = filled(1 << 24);
            let (sites, scope) = (sites.clone(), scope.clone());
            let purge = KeyPurge { sites, scope, host: only.map(text), is_soft: false };
            let count = store.purge(&purge, NOW);
            assert_eq!(2 * count, rows.values().filter(|facts| is_purged(**facts)).count());
            for (key, facts) in rows {
                assert_eq!(store.rows.peek(&key).is_none(), is_purged(facts), "{purge:?}: {key}");
            }
        }
    }
}

#[test]
fn the_index_forgets_what_is_evicted() {
    let (store, rows) = filled(40_000);
    let kept: Vec<_> = rows.into_keys().filter(|key| store.rows.peek(key).is_some()).collect();
    assert!((1..100).contains(&kept.len()), "{}", kept.len());
    assert_eq!(store.lock().catalog.index.keys(None, &keys::starting_with(""), usize::MAX), kept);
    store.tiers(&mut store.lock()).remove(&kept);
    assert!(store.lock().catalog.index.is_empty());
}
