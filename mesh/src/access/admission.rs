//! The admission check: state shared by the capability exchanges of all connections.
//!
//! The access driver writes the state and the exchanges read it. A lock is held for at most a few
//! signature checks, and not on the swarm's task.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use aether_core::PublicKey;
use tokio::sync::Notify;

use super::{
    AccessStatus, PeerAccess,
    proto::{AdmissionPolicy, Capability, InsertOutcome, Member, Pass, Refusal, Revocation, Role},
    wall_now,
};

/// Maximum number of peers whose last presented capability is cached. Must be large enough for an
/// entry to survive from the exchange until the swarm reports the connection.
const MAX_PRESENTED: usize = 1024;

/// Maximum number of tracked peers that claim to be admin nodes. A node dials fewer than this.
const MAX_ANNOUNCED: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Admission(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    state: RwLock<State>,
    /// Notifies the driver that an admin node issued a new capability.
    renewed: Notify,
}

#[derive(Debug)]
struct State {
    policy: AdmissionPolicy,
    /// The capability that an admin node issued to replace a refused one.
    renewed: Option<Capability>,
    /// The capability that each peer presented on connecting, newest last.
    presented: VecDeque<(PublicKey, Capability)>,
    /// Currently admitted peers.
    admitted: BTreeMap<PublicKey, Pass>,
    /// Peers that claim to be admin nodes.
    announced: BTreeSet<PublicKey>,
    refused: Option<String>,
    /// Members that this node rejected, with the reason.
    rejected: BTreeMap<PublicKey, Refusal>,
}

impl Admission {
    pub(super) fn new(policy: AdmissionPolicy) -> Self {
        let state = State {
            policy,
            renewed: None,
            presented: VecDeque::new(),
            admitted: BTreeMap::new(),
            announced: BTreeSet::new(),
            refused: None,
            rejected: BTreeMap::new(),
        };
        Self(Arc::new(Inner { state: RwLock::new(state), renewed: Notify::new() }))
    }

    // Nothing panics while holding the lock, so poisoning is ignored.
    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.0.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns this node's encoded capability and its verified claims.
    pub(super) fn own(&self) -> (Vec<u8>, Pass) {
        let state = self.read();
        (state.policy.own.0.encode(), state.policy.own.1)
    }

    pub(crate) fn capability(&self) -> Capability {
        self.read().policy.own.0.clone()
    }

    /// Checks whether the capability admits `peer`.
    pub(crate) fn check(&self, peer: &PublicKey, presented: &Capability) -> Result<Pass, Refusal> {
        self.read().policy.check(peer, presented, wall_now())
    }

    /// Issues a replacement for a refused capability, if this node is allowed to.
    pub(super) fn readmit(&self, peer: &PublicKey, presented: &Capability) -> Option<Capability> {
        self.read().policy.readmit(peer, presented, wall_now())
    }

    /// Accepts a replacement capability from an admin node. Returns whether it is valid.
    pub(super) fn accept_renewal(&self, renewed: &Capability) -> bool {
        let own = self.read().policy.own.1.peer;
        let is_good = self.check(&own, renewed).is_ok();
        if is_good {
            self.write().renewed = Some(renewed.clone());
            self.0.renewed.notify_one();
        }
        is_good
    }

    /// Waits for a replacement capability from an admin node.
    pub(super) async fn next_renewal(&self) -> Capability {
        loop {
            if let Some(renewed) = self.write().renewed.take() {
                return renewed;
            }
            self.0.renewed.notified().await;
        }
    }

    /// Stores a verified capability for the driver to read once the connection is up.
    pub(super) fn record_presented(&self, peer: PublicKey, presented: Capability) {
        let mut state = self.write();
        state.presented.retain(|(presenter, _)| *presenter != peer);
        state.presented.push_back((peer, presented));
        if state.presented.len() > MAX_PRESENTED {
            state.presented.pop_front();
        }
    }

    /// Returns the capability that `peer` presented when it last connected.
    pub(super) fn presented(&self, peer: &PublicKey) -> Option<Capability> {
        let state = self.read();
        let (_, presented) = state.presented.iter().find(|(presenter, _)| presenter == peer)?;
        Some(presented.clone())
    }

    /// Records an admitted peer. Returns the member to persist and the evicted key, if any.
    pub(super) fn on_admitted(&self, pass: Pass) -> (Option<Member>, Option<PublicKey>) {
        let mut state = self.write();
        state.admitted.insert(pass.peer, pass);
        state.policy.members.met(pass, wall_now())
    }

    /// Records a member's claim to be an admin node. Connecting to it verifies the claim.
    pub(crate) fn on_admin_announced(&self, peer: PublicKey) {
        let mut state = self.write();
        if state.announced.insert(peer) && state.announced.len() > MAX_ANNOUNCED {
            state.announced.pop_first();
        }
    }

    /// Returns the admin nodes to dial. Empty if no renewal is due, or if a connected admin node
    /// can renew this node's membership.
    pub(crate) fn wanted_admins(&self) -> Vec<PublicKey> {
        let (state, now) = (self.read(), wall_now());
        let own = &state.policy.own.1;
        let renewed_from = own.issued + own.expires.since(own.issued) / 2;
        let needs_one = own.provisional || now > renewed_from;
        // A connected admin may not suffice: a delegated admin can't renew beyond its own expiry.
        if !needs_one || (state.has_admin() && state.expiry_warning().is_none()) {
            return Vec::new();
        }
        let met = state.policy.members.iter().filter(|member| member.pass.role == Role::Admin);
        let met = met.map(|member| member.pass.peer).filter(|peer| *peer != own.peer);
        let known: BTreeSet<PublicKey> = met.chain(state.announced.iter().copied()).collect();
        known.into_iter().filter(|peer| !state.policy.revocations.holds(peer)).collect()
    }

    /// Returns the members seen so far.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.read().policy.members.iter().copied().collect()
    }

    /// Returns the active revocations.
    pub(crate) fn revocations(&self) -> Vec<Revocation> {
        self.read().policy.revocations.iter().cloned().collect()
    }

    pub(super) fn remove_peer(&self, peer: &PublicKey) {
        self.write().admitted.remove(peer);
    }

    pub(super) fn set_capability(&self, capability: Capability, pass: Pass) {
        let mut state = self.write();
        state.policy.own = (capability, pass);
        state.refused = None;
    }

    pub(super) fn revoke(&self, revocation: Revocation) {
        self.write().policy.revocations.insert(revocation, wall_now());
    }

    /// Whether a revocation is too old to be accepted.
    pub(crate) fn is_expired(&self, revocation: &Revocation) -> bool {
        self.read().policy.revocations.judge(revocation, wall_now()) == InsertOutcome::Over
    }

    pub(super) fn remove_revocation(&self, key: &PublicKey) {
        self.write().policy.revocations.forget(key);
    }

    /// Records why a member was rejected. Returns `false` if a retry was rejected for the same
    /// reason.
    pub(super) fn record_rejected(&self, peer: PublicKey, why: Refusal) -> bool {
        let mut state = self.write();
        if state.rejected.len() >= MAX_PRESENTED {
            state.rejected.pop_first();
        }
        state.rejected.insert(peer, why) != Some(why)
    }

    /// Records why a peer refused this node. Returns whether the reason is new.
    pub(super) fn on_refused(&self, why: &str) -> bool {
        let before = self.write().refused.replace(why.to_owned());
        before.as_deref() != Some(why)
    }

    pub(crate) fn peer(&self, peer: &PublicKey) -> Option<PeerAccess> {
        let access = |pass: &Pass| PeerAccess { role: pass.role, expires: pass.expires };
        self.read().admitted.get(peer).map(access)
    }

    /// Returns the role of this node or of a peer. A connection can carry streams before the driver
    /// has admitted the peer. Until then, the role comes from the capability that the peer
    /// presented.
    pub(crate) fn role(&self, key: &PublicKey) -> Option<Role> {
        let known = {
            let state = self.read();
            let own = Some(&state.policy.own.1).filter(|own| own.peer == *key);
            own.or_else(|| state.admitted.get(key)).map(|pass| pass.role)
        };
        known.or_else(|| Some(self.check(key, &self.presented(key)?).ok()?.role))
    }

    pub(crate) fn status(&self) -> AccessStatus {
        let state = self.read();
        let (own, pass) = &state.policy.own;
        let void = state.policy.check(&pass.peer, own, wall_now()).err();
        let is_root = state.policy.root.is_some();
        let admits = is_root || pass.role == Role::Admin;
        AccessStatus {
            role: pass.role,
            expires: pass.expires,
            provisional: pass.provisional,
            admits,
            revocations: state.policy.revocations.len(),
            refused: state.refused.clone(),
            is_in: void.is_none(),
            warning: match void {
                Some(refusal) => Some(state.lockout_warning(&refusal)),
                None => {
                    state.refusal_warning().or_else(|| state.expiry_warning().filter(|_| !is_root))
                }
            },
        }
    }
}

impl State {
    fn has_admin(&self) -> bool {
        self.admitted.values().any(|pass| pass.role == Role::Admin)
    }

    /// Explains why members refuse this node, and how to fix it.
    fn lockout_warning(&self, refusal: &Refusal) -> String {
        let (own, by_itself) = (self.policy.own.1, self.policy.own.0.is_renewable(wall_now()));
        match refusal {
            Refusal::Expired { at } if by_itself => format!(
                "this node's membership expired at {at}, so members refuse it; it will be renewed \
                 once an admin's node is reachable: start one with `aether run --admin FOLDER`"
            ),
            Refusal::Expired { at } => {
                format!("this node's membership expired at {at}; ask an admin for a new invite")
            }
            Refusal::Revoked { key } if *key == own.peer || Some(*key) == own.origin => {
                "this node, or the invite it joined with, was permanently revoked; to rejoin, use \
                 a new data folder (for a new key) and a new invite"
                    .to_owned()
            }
            Refusal::Revoked { .. } if by_itself => {
                "the admin who renewed this node's membership was revoked, so members refuse this \
                 node; the membership will be renewed once another admin's node is reachable"
                    .to_owned()
            }
            refusal => refusal.to_string(),
        }
    }

    /// Warns if this node has no connected members and its last attempt was refused, for example
    /// because of a revocation while it was offline.
    fn refusal_warning(&self) -> Option<String> {
        let why = self.refused.as_ref().filter(|_| self.admitted.is_empty())?;
        Some(format!("not connected to any member; the last connection attempt was refused: {why}"))
    }

    /// Warns if the membership expires soon. Renewal starts halfway through the term, so something
    /// is wrong if only a third remains.
    fn expiry_warning(&self) -> Option<String> {
        let Pass { issued, expires, .. } = self.policy.own.1;
        if wall_now() <= issued + expires.since(issued) / 3 * 2 {
            return None;
        }
        Some(match self.has_admin() {
            false => format!(
                "this node's membership expires at {expires}, and no admin's node is online to \
                 renew it: start one before then with `aether run --admin FOLDER`"
            ),
            true => format!(
                "this node's membership expires at {expires}, and an admin's node is online but \
                 has not renewed it: check that node's own membership and clock"
            ),
        })
    }
}
