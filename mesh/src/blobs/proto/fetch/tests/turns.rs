//! Rule 8: no crowd of useless providers shuts out the one that has the blob.

use super::*;

const GROUPS: u64 = 50;
const SOURCE: u8 = 200;

/// How a provider answers a new stream without helping.
#[derive(Clone, Copy, Debug)]
enum Useless {
    HasNothingNew,
    NeverAnswers,
    Stalls,
    IsBusy,
    Disconnects,
}

fn disappoint(f: &mut Fixture, n: u8, kind: Useless) {
    match kind {
        Useless::HasNothingNew => f.holds(n, GROUPS * GROUP, GROUPS - 1..GROUPS),
        Useless::NeverAnswers => {}
        Useless::Stalls => f.holds(n, GROUPS * GROUP, 0..GROUPS),
        Useless::IsBusy => {
            f.handle(Input::Busy { peer: peer(n), ask: 0, retry_after: Duration::ZERO });
        }
        Useless::Disconnects => f.handle(Input::Lost { peer: peer(n) }),
    }
}

/// Loses the source in the middle of a download, and lets it return after two seconds. Returns
/// whether it is asked again before the download fails.
fn returns_to_source(crowd: u8, kind: Useless) -> bool {
    let mut f = Fixture::new(Config::default());
    f.provider(SOURCE, GROUPS);
    f.answer(SOURCE, 100);
    f.handle(Input::Lost { peer: peer(SOURCE) });
    f.outputs.clear();
    let back = f.now + Duration::from_secs(2);
    while !f.fetch.is_over() {
        (0..crowd).for_each(|n| f.found(n));
        f.advance(500);
        for opened in f.opened() {
            match opened.as_bytes()[0] {
                SOURCE if f.now >= back => return true,
                SOURCE => disappoint(&mut f, SOURCE, Useless::Disconnects),
                n => disappoint(&mut f, n, kind),
            }
        }
    }
    false
}

#[test]
fn a_restarted_source_gets_a_stream_in_any_crowd() {
    use Useless::*;
    let mut starved = Vec::new();
    for kind in [HasNothingNew, NeverAnswers, Stalls, IsBusy, Disconnects] {
        for crowd in [1, 7, 8, 9, 24, 64] {
            if !returns_to_source(crowd, kind) {
                starved.push((kind, crowd));
            }
        }
    }
    assert!(starved.is_empty(), "{starved:?}");
}

#[test]
fn idle_providers_are_replaced_once_a_second_and_only_for_waiting_ones() {
    let mut f = Fixture::proved(Config { max_parallel: 2, ..Config::default() }, GROUPS);
    f.found(2);
    disappoint(&mut f, 2, Useless::HasNothingNew);
    f.advance(3000);
    assert_eq!(f.closed(), []);
    f.found(3);
    disappoint(&mut f, 3, Useless::HasNothingNew);
    f.advance(999);
    assert_eq!(f.closed(), [peer(1)]);
    f.advance(1);
    assert_eq!(f.closed(), [peer(2)]);
}
