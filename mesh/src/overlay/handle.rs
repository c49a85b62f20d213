//! How a layer above the mesh asks for connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libp2p::PeerId;
use tokio::sync::{Notify, watch};

use super::proto::{Interest, Subject};

pub(crate) type InterestMap = BTreeMap<Subject, Interest<PeerId>>;
pub(crate) type Partners = BTreeSet<PeerId>;

/// The network driver's end of [`Interests`].
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) interests: watch::Receiver<InterestMap>,
    pub(crate) partners: watch::Sender<Partners>,
}

/// A layer's interests, and the members that it should talk to about them. Dropping the last clone
/// withdraws them.
#[derive(Clone, Debug)]
pub struct Interests {
    interests: watch::Sender<InterestMap>,
    partners: watch::Receiver<Partners>,
    changed: Arc<Notify>,
}

impl Interests {
    pub(crate) fn new(changed: Arc<Notify>) -> (Self, Request) {
        let (interests, of_interests) = watch::channel(InterestMap::new());
        let (to_partners, partners) = watch::channel(Partners::new());
        let request = Request { interests: of_interests, partners: to_partners };
        (Self { interests, partners, changed }, request)
    }

    /// Sets or withdraws the interest in a subject.
    pub fn set(&self, subject: Subject, interest: Option<Interest<PeerId>>) {
        let is_new = self.interests.send_if_modified(|all| match interest {
            Some(interest) if all.get(&subject) == Some(&interest) => false,
            Some(interest) => {
                all.insert(subject, interest);
                true
            }
            None => all.remove(&subject).is_some(),
        });
        if is_new {
            self.changed.notify_one();
        }
    }

    /// Watches the partners. In a small mesh, those are all members. In a large one, they are the
    /// connected members that were chosen for these interests.
    pub fn partners(&self) -> watch::Receiver<BTreeSet<PeerId>> {
        self.partners.clone()
    }
}
