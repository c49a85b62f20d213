//! Starting a group whose validators all join by a ticket that a program made from a genesis.
//!
//! A member that joins waits for validators with memory, and such a group has none. So its members
//! ask each other, and vote once every validator has answered and no node has a block.

use std::{collections::BTreeSet, time::Duration};

use aether_light::{GroupId, Validators};
use aether_mesh::{Multiaddr, Node, identity::peer_id};
use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use super::{erased::ErasedGroup, task::requests::Request};
use crate::{participants::Participants, recovery::survey};

/// The pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(500);

impl ErasedGroup {
    /// Admits this validator in the background, if the group turns out to be new. `seeds` are those
    /// of the ticket that it has joined by. Boxed, so that it is compiled in this crate.
    pub(super) fn start_if_new<'a>(
        &'a self,
        node: &'a Node,
        seeds: &'a [Multiaddr],
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let validators = self.genesis.validators.clone();
            let may_be_new = may_be_handmade(&validators, seeds)
                && self.status().await.is_ok_and(|status| status.height == 0)
                && self
                    .request(Request::Progress)
                    .await
                    .is_ok_and(|progress| progress.is_unadmitted);
            if !may_be_new {
                return;
            }
            let group = self.id;
            // Weak, because the driver stops when the last handle is dropped.
            let requests = self.requests.downgrade();
            let ended = self.exit.clone().ended();
            let node = node.beside();
            node.runtime().clone().spawn_task(async move {
                let is_due = tokio::select! {
                    is_due = is_new(&node, group, &validators) => is_due,
                    () = ended => false,
                };
                if is_due && let Some(requests) = requests.upgrade() {
                    // The member refuses if it has learnt of a block meanwhile.
                    let _ = requests.send(Request::Admit(oneshot::channel().0)).await;
                }
            });
        })
    }
}

/// Whether a ticket shows no sign of a group that has run. A member's ticket names that member and
/// its peers. An only validator has nobody to ask, so for it any seed is such a sign.
fn may_be_handmade(validators: &Validators, seeds: &[Multiaddr]) -> bool {
    let may_be_validator = |seed: &Multiaddr| {
        validators.iter().any(|validator| seed.clone().with_p2p(peer_id(&validator.key)).is_ok())
    };
    seeds.is_empty() || (validators.len() > 1 && seeds.iter().all(may_be_validator))
}

/// Waits until a node has shown a history, or all other validators have answered without one.
async fn is_new(node: &Node, group: GroupId, validators: &Validators) -> bool {
    let mut others: BTreeSet<_> = validators.iter().map(|one| peer_id(&one.key)).collect();
    others.remove(&node.id());
    let participants = Participants::new(node, group.as_hash());
    loop {
        tokio::time::sleep(PAUSE).await;
        let known = participants.to_ask().await;
        let copies = survey::ask(node, group, &known | &others).await;
        if copies.iter().any(|copy| copy.height > 0 || copy.recoveries > 0) {
            return false;
        }
        let answered: BTreeSet<_> = copies.iter().map(|copy| peer_id(&copy.key)).collect();
        let has_reached_mesh = !known.is_empty() || node.config().seeds.is_empty();
        if has_reached_mesh && others.is_subset(&answered) {
            return true;
        }
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use aether_light::Validator;

    use super::*;

    #[test]
    fn a_ticket_of_a_group_that_has_grown_is_not_handmade() {
        let key = |number: u8| SecretKey::from_bytes([number; 32]).public();
        let seed = |number| Multiaddr::empty().with_p2p(peer_id(&key(number))).unwrap();
        for (count, seeds, expected) in [(1, 0, true), (1, 1, false), (2, 2, true), (2, 3, false)] {
            let set = (0..count).map(|number| Validator { key: key(number), stake: 1 });
            let seeds: Vec<_> = (0..seeds).map(seed).collect();
            assert_eq!(may_be_handmade(&Validators::new(set).unwrap(), &seeds), expected);
        }
    }
}
