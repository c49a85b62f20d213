//! Faults and changes of program, without nodes.

use std::cell::Cell;

use aether_ledger::{Application, Host, Sandbox, Setup, Testbed, TestbedError};

use crate::notary::{Call, No, Notary, config};

#[test]
fn replicas_go_on_with_a_quorum_and_catch_up() {
    let mut net = Testbed::new(|| Notary::<1>, 4, config().into());
    net.cut([1, 2, 3]);
    net.call(0, &Call::Count).unwrap();
    net.crash(3);
    assert_eq!(net.call(0, &Call::Count), Err(TestbedError::NoQuorum));
    assert_eq!(net.height_of(0), 0);
    net.heal().unwrap();
    net.call(0, &Call::Count).unwrap();
    assert_eq!([0, 1, 2, 3].map(|replica| net.height_of(replica)), [2, 2, 2, 1]);
    net.restart(3).unwrap();
    assert_eq!(net.height_of(3), 2);
    assert_eq!((net.read(b"before"), net.read(b"after")), (Some(1), Some(2)));
}

#[test]
fn an_upgrade_that_skips_a_version_waits_for_a_quorum_and_migrates_once() {
    let strict = Testbed::new(|| Notary::<1>, 4, config().into());
    for mut net in [strict, Testbed::lenient(|| Notary::<1>, 4, config())] {
        net.upgrade(3).unwrap();
        for replica in 0..3 {
            assert_eq!((net.rules(), net.signed(0, &Call::Count).fee), (1, 11));
            net.call(0, &Call::Reset).unwrap_err();
            net.call(0, &Call::Count).unwrap();
            net.install(replica, || Notary::<3>).unwrap();
        }
        assert_eq!((net.rules(), net.signed(0, &Call::Count).fee), (3, 13));
        net.call(0, &Call::Count).unwrap();
        assert_eq!(net.read::<String>(b"count").unwrap(), "||||");
        net.call(0, &Call::Reset).unwrap();
        assert!(net.height_of(3) < net.height());
        net.install(3, || Notary::<3>).unwrap();
        assert_eq!(net.height_of(3), net.height());
    }
}

#[test]
fn a_sandbox_runs_hooks_and_keeps_its_rows_in_another_program() {
    let mut chain = Sandbox::found(Notary::<2>, config().into());
    chain.call(&chain.key(0), &Call::Count).unwrap();
    let mut chain = chain.install(Notary::<3>);
    chain.call(&chain.key(0), &Call::Count).unwrap();
    assert_eq!(chain.read::<String>(b"before").unwrap(), "|");
    assert_eq!(chain.read::<String>(b"after").unwrap(), "||");
}

enum Writes {
    Constant(u32),
    HashOrder,
    Memory(Cell<u32>),
}

impl Application for Writes {
    type Call = ();
    type Error = No;

    #[expect(clippy::disallowed_types, reason = "this is the bug")]
    fn execute(&self, (): (), host: &mut Host<'_>) -> Result<(), No> {
        match self {
            Self::Constant(value) => host.write(b"row", value),
            Self::HashOrder => {
                host.write(b"row", &(0..99).collect::<std::collections::HashSet<u8>>())
            }
            Self::Memory(calls) => host.write(b"row", &calls.replace(calls.get() + 1)),
        }
        Ok(())
    }
}

#[test]
fn each_kind_of_divergence_shows() {
    let diverged = TestbedError::Diverged { height: 1, replica: 1, row: "the row \"row\"".into() };
    let bugs: [fn() -> Writes; 2] = [|| Writes::HashOrder, || Writes::Memory(Cell::new(0))];
    for bug in bugs {
        assert_eq!(Testbed::new(bug, 4, Setup::new()).call(0, &()), Err(diverged.clone()));
    }
    let mut net = Testbed::new(|| Writes::Constant(1), 4, Setup::new());
    net.call(0, &()).unwrap();
    assert_eq!(net.install(1, || Writes::Constant(2)), Err(diverged));
    net.install(1, || Writes::Constant(1)).unwrap();
}
