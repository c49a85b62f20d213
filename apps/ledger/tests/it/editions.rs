//! What an application sees in each edition, and when its calls are tried.

use aether_consensus::Charter;
use aether_ledger::{Application, Host, Member, Setup, Signers, Testbed, Transaction};
use aether_mesh::{Node, Preset};
use aether_wait::until;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
enum Call {
    /// Counts the rows in a range of the application's keys.
    Count { end: String },
    /// Succeeds from a time on.
    Claim { from: u64 },
}

#[derive(Debug, thiserror::Error)]
#[error("too early")]
struct Early;

struct Queue;

impl Application for Queue {
    type Call = Call;
    type Error = Early;

    const RULES: u32 = 2;
    const SECOND_EDITION_FROM: Option<u32> = Some(2);

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), Early> {
        match call {
            Call::Count { end } => {
                let keys = &b"due/"[..]..end.as_bytes();
                let whole = [keys.start, keys.end].map(aether_ledger::row_key);
                let by_whole_keys = host.range(&whole[0][..]..&whole[1][..]).count();
                assert_eq!(by_whole_keys, host.rows(keys.clone()).count());
                let found = [host.range(keys.clone()).count(), host.rows(keys).count()];
                host.write(b"found", &found);
                Ok(())
            }
            Call::Claim { from } if host.block().time >= from => Ok(()),
            Call::Claim { .. } => Err(Early),
        }
    }
}

/// Returns a ledger of the first edition, one that was upgraded, and one that began in the second.
fn editions() -> [(Testbed, bool); 3] {
    let setup = Setup::new().row(b"due/1", &1).row(b"due/2", &2).rules(1);
    let first = || Testbed::new(|| Queue, 1, setup.clone().edition(1));
    let mut upgraded = first();
    upgraded.upgrade(2).expect("the program has the rules");
    [(first(), false), (upgraded, true), (Testbed::new(|| Queue, 1, setup.clone()), true)]
}

#[test]
fn a_field_that_the_application_lacks_refuses_the_call_in_the_second_edition() {
    #[derive(Serialize)]
    enum Newer {
        Claim { from: u64, payee: u8 },
    }
    for (mut net, is_second) in editions() {
        assert_eq!(net.call(0, &Newer::Claim { from: 0, payee: 1 }).is_err(), is_second);
        net.call(0, &Call::Claim { from: 0 }).unwrap();
    }
}

#[test]
fn a_memo_refuses_no_call() {
    #[derive(Serialize)]
    enum Noted {
        Claim { from: u64, memo: &'static str },
    }
    for (mut net, _) in editions() {
        net.call(0, &Noted::Claim { from: 0, memo: "for the wall" }).unwrap();
    }
}

#[test]
fn a_range_has_the_applications_keys_in_the_second_edition() {
    for (mut net, is_second) in editions() {
        net.call(0, &Call::Count { end: "due/2".to_owned() }).unwrap();
        assert_eq!(net.read(b"found"), Some([usize::from(is_second), 1]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_ledger_tries_calls_at_the_present_and_makes_no_block_for_that() {
    let node = Node::builder(Preset::Local).mesh("present").spawn().await.unwrap();
    let pending =
        Member::builder(node, || Queue).found(Charter::new("idle", 1), Setup::new()).await;
    let member = pending.unwrap().started().await.unwrap();
    let group = member.group();
    let claim = |from| {
        let signers = Signers::one(Testbed::key(0).public());
        let mut claim = Transaction::new(&group.id(), signers, 0, &Call::Claim { from }).unwrap();
        claim.sign(&group.id(), &Testbed::key(0)).unwrap();
        member.mempool().submit(claim)
    };
    for _ in 0..3 {
        assert!(claim(u64::MAX).await.is_err());
    }
    assert_eq!(group.status().await.unwrap().height, 0);
    let due = group.time().await.unwrap() + 10;
    until("the time", async || group.time().await.unwrap() >= due).await;
    claim(due).await.unwrap().wait().await.unwrap();
}
