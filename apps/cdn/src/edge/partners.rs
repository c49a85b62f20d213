//! Partners: untrusted, read-only edges that serve a site.
//!
//! A partner isn't a member of the site's space. The partner's ticket contains a secret that is
//! also stored in that space. The partner and the site's own edges use this secret to authenticate
//! each other. The partner copies the site's rows into a space of its own.
//!
//! The partner's ticket works at any of the site's own edges.

use std::{collections::BTreeMap, fmt, ops::Bound, str::FromStr};

use aether_core::{
    Domain,
    envelope::{Checksum, Envelope},
};
use aether_crdt::{Map, Space};
use aether_mesh::{CallFailed, Failure as Refusal, Multiaddr, Node, PeerId};
use serde::{Deserialize, Serialize};

use super::{
    Edge, EdgeError, EdgeGuard, PEER_TIMEOUT, edge_row,
    state::{Record, State, readable},
};
use crate::{body::Failure, cache::EdgeCache};

const PROOF: Domain = Domain::new("aether 2026-12 cdn partner proof v1");
const CHECK: Domain = Domain::new("aether 2026-12 cdn partner ticket v1");
const ENVELOPE: Envelope = Envelope::new(PartnerTicket::PREFIX, Checksum::OfBytes(CHECK, 4));
/// Key prefix of the rows that hold partners. The rest of the key is the name.
pub(super) const PARTNER: &str = "partner ";
const MAX_NAME: usize = 64;
const MAX_SEEDS: usize = 8;
/// The number of rows in one reply.
const PAGE: usize = 256;

/// The secret of a partner's ticket.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Secret([u8; 16]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// Proof that the sender knows a partner's secret. It is valid for one sender and one receiver.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proof {
    name: String,
    is_partner: bool,
    hash: [u8; 32],
}

impl Proof {
    fn new(name: &str, secret: Secret, is_partner: bool, [from, to]: [&PeerId; 2]) -> Self {
        let parts = [&secret.0[..], &[is_partner.into()], &from.to_bytes(), &to.to_bytes()];
        Self { name: name.to_owned(), is_partner, hash: *PROOF.hash(&parts.concat()).as_bytes() }
    }

    /// Compares without leaking the expected hash through timing.
    fn is(&self, expected: &Self) -> bool {
        self.is_partner == expected.is_partner
            && PROOF.hash(&self.hash) == PROOF.hash(&expected.hash)
    }
}

/// A ticket that lets a node serve a site but not change it. The ticket begins with `serve-`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartnerTicket {
    /// The first half of the site's space id, which isn't enough to join the space.
    site: String,
    name: String,
    secret: Secret,
    /// The short id of the site's mesh.
    mesh: String,
    pub(super) seeds: Vec<Multiaddr>,
}

impl PartnerTicket {
    /// The prefix of an encoded ticket.
    pub const PREFIX: &str = "serve-";

    /// Returns the site's id.
    pub fn site(&self) -> &str {
        &self.site
    }

    /// Returns the name that the site has given the partner.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for PartnerTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::new();
        ciborium::into_writer(self, &mut bytes).map_err(|_| fmt::Error)?;
        f.write_str(&ENVELOPE.encode(&bytes))
    }
}

impl FromStr for PartnerTicket {
    type Err = EdgeError;

    fn from_str(text: &str) -> Result<Self, EdgeError> {
        let parse = || {
            let bytes = ENVELOPE.decode(text).ok()?;
            let ticket: Self = ciborium::from_reader(&bytes[..]).ok()?;
            let is_id =
                ticket.site.len() == 32 && ticket.site.bytes().all(|it| it.is_ascii_alphanumeric());
            is_id.then_some(ticket)
        };
        let damaged = "the partner ticket is truncated or mistyped: copy it again";
        parse().ok_or_else(|| EdgeError::Partner(damaged.to_owned()))
    }
}

impl Edge {
    /// Starts serving a site as a partner. `space` must be private to this node, and the same at
    /// each start: it stores the site's settings, so that the edge can start even if no other edge
    /// is reachable.
    ///
    /// # Errors
    /// Fails if the ticket is for a different mesh, or for the same reasons as
    /// [`open`](Self::open).
    pub async fn open_as_partner(
        node: &Node,
        space: &Space,
        ticket: PartnerTicket,
        cache: EdgeCache,
    ) -> Result<(Self, EdgeGuard), EdgeError> {
        if ticket.mesh != node.mesh().short() {
            let why = "the ticket is for a different mesh: start the node in the site's mesh";
            return Err(EdgeError::Partner(why.to_owned()));
        }
        node.dial_all(ticket.seeds.clone()).await?;
        Self::start(node, space, cache, Some(ticket)).await
    }

    /// Returns this edge's partner ticket, if it is a partner's edge.
    pub fn partner_ticket(&self) -> Option<&PartnerTicket> {
        self.inner.partner.as_ref()
    }

    pub(super) fn is_partner(&self) -> bool {
        self.inner.partner.is_some()
    }

    pub(super) fn check_may_write(&self) -> Result<(), EdgeError> {
        if self.is_partner() {
            return Err(EdgeError::OnlyServes);
        }
        if self.awaits_settings() { Err(EdgeError::NoSettings) } else { Ok(()) }
    }

    /// Invites a partner, unless it is already invited, and returns its ticket. The partner's edges
    /// receive the site's settings and the responses that other edges have cached. No edge accepts
    /// responses or settings from a partner's edges. The ticket is valid at any of the site's own
    /// edges.
    ///
    /// # Errors
    /// Fails if the name is invalid, or this node may not write to the space.
    pub async fn invite(&self, name: &str) -> Result<PartnerTicket, EdgeError> {
        self.check_may_write()?;
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if !(1..=MAX_NAME).contains(&name.len()) || !name.chars().all(is_plain) {
            let why =
                format!("invalid name {name:?}: use 1 to {MAX_NAME} letters, digits, -, _ or .");
            return Err(EdgeError::Partner(why));
        }
        let _one_at_a_time = self.inner.publishing.lock().await;
        let known = self.state().partners.get(name).copied();
        let mut secret = known.unwrap_or(Secret([0; 16]));
        self.settle_source().await?;
        if known.is_none() {
            getrandom::fill(&mut secret.0)
                .map_err(|error| EdgeError::Partner(error.to_string()))?;
            self.put_partner(name, Some(secret)).await?;
        }
        let node = &self.inner.node;
        let seeds = node.ticket_addresses().await?.into_iter().take(MAX_SEEDS).collect();
        let site = self.inner.site.trim_start_matches("cdn.").to_owned();
        let mesh = node.mesh().short();
        Ok(PartnerTicket { site, name: name.to_owned(), secret, mesh, seeds })
    }

    /// Revokes a partner's ticket. Each edge rejects the partner once the revocation reaches it.
    ///
    /// # Errors
    /// Fails if there is no such partner, or this node may not write to the space.
    pub async fn revoke(&self, name: &str) -> Result<(), EdgeError> {
        self.check_may_write()?;
        self.secret_of(name)?;
        self.put_partner(name, None).await
    }

    fn secret_of(&self, name: &str) -> Result<Secret, EdgeError> {
        let secret = self.state().partners.get(name).copied();
        secret.ok_or_else(|| EdgeError::Partner(format!("the site has no partner named {name:?}")))
    }

    /// Says whether a partner's edges get the site's certificates with their keys. At first they
    /// don't. Each edge follows the change once it reaches it. A partner keeps the keys that it
    /// already has, which are good until their certificates expire.
    ///
    /// # Errors
    /// Fails if there is no such partner, or this node may not write to the space.
    pub async fn allow_certificates(
        &self,
        partner: &str,
        is_allowed: bool,
    ) -> Result<(), EdgeError> {
        self.check_may_write()?;
        let secret = self.secret_of(partner)?;
        let allowed = self.certified_partners();
        match is_allowed {
            true => allowed.put(&partner.to_owned(), &secret).await?,
            false => allowed.remove(&partner.to_owned()).await?,
        }
        Ok(())
    }

    /// Returns the names of the partners that are [allowed certificates](Self::allow_certificates).
    pub fn partners_with_certificates(&self) -> Vec<String> {
        let mut partners = self.state().partners.clone();
        partners.retain(|name, secret| self.allows_certificates(name, *secret));
        partners.into_keys().collect()
    }

    /// The permission holds for one ticket, so a later partner of the same name doesn't inherit it.
    pub(super) fn allows_certificates(&self, name: &str, secret: Secret) -> bool {
        self.certified_partners().get(&name.to_owned()).is_ok_and(|found| found == Some(secret))
    }

    /// Returns the partners that get the site's certificates, each with its ticket's secret.
    fn certified_partners(&self) -> Map<String, Secret> {
        self.space().map("certified-partners")
    }

    /// Returns the names of the invited partners.
    pub fn partners(&self) -> Vec<String> {
        self.state().partners.keys().cloned().collect()
    }

    async fn put_partner(&self, name: &str, secret: Option<Secret>) -> Result<(), EdgeError> {
        let row = format!("{PARTNER}{name}");
        let record = Record::Partner(secret);
        self.records().put(&row, &record).await?;
        self.apply(row, record);
        Ok(())
    }

    /// Returns the proof to attach to a report from or to a partner.
    pub(super) fn proof_for(&self, state: &State, to: &PeerId) -> Option<Proof> {
        let parties = [&self.inner.node.id(), to];
        match &self.inner.partner {
            Some(ticket) => Some(Proof::new(&ticket.name, ticket.secret, true, parties)),
            None => {
                let (name, secret) = state.roster.partner(to)?;
                Some(Proof::new(name, *secret, false, parties))
            }
        }
    }

    /// Verifies a proof. If this edge is a partner, success makes it trust the sender as an edge of
    /// the site. If this is one of the site's own edges, success yields the sending partner's name
    /// and secret.
    pub(super) fn check_proof(
        &self,
        state: &mut State,
        from: &PeerId,
        proof: &Proof,
    ) -> Option<(String, Secret)> {
        let parties = [from, &self.inner.node.id()];
        if let Some(ticket) = &self.inner.partner {
            if proof.is(&Proof::new(&ticket.name, ticket.secret, false, parties)) {
                state.edges.insert(edge_row(from));
            }
            return None;
        }
        let secret = *state.partners.get(&proof.name)?;
        proof
            .is(&Proof::new(&proof.name, secret, true, parties))
            .then(|| (proof.name.clone(), secret))
    }

    /// Returns the next page of settings and purges, starting after the row key `after`.
    fn rows_after(&self, after: String) -> Result<Vec<(String, Record)>, Failure> {
        let is_sent = |(_, record): &(String, Record)| {
            !matches!(
                record,
                Record::Edge
                    | Record::Partner(_)
                    | Record::FirstSource(_)
                    | Record::Previous { .. }
            )
        };
        let mut rows = Vec::new();
        for item in self.records().range((Bound::Excluded(after), Bound::Unbounded)) {
            rows.extend(readable(item)?.filter(is_sent));
            if rows.len() == PAGE {
                break;
            }
        }
        Ok(rows)
    }

    /// Answers a partner.
    pub(super) fn on_rows(
        &self,
        caller: PeerId,
        after: String,
    ) -> Result<Vec<(String, Record)>, Refusal> {
        self.require_member(&caller)?;
        self.rows_after(after).map_err(|error| Refusal::new(1, error.to_string()))
    }

    async fn fetch_rows(
        &self,
        peer: PeerId,
        after: &str,
    ) -> Result<Vec<(String, Record)>, CallFailed> {
        self.call(&peer, "rows-with-dns", &after).deadline(PEER_TIMEOUT).await
    }

    /// On a partner, copies another edge's rows if they differ from the local ones. Rows are copied
    /// only from the first responsive edge, since two edges that disagree would make the settings
    /// flap.
    pub(super) async fn follow(&self, peer: PeerId, digest: u64) {
        let is_due = {
            let state = self.state();
            self.is_partner()
                && state.digest() != digest
                && state.roster.cooperating().min() == Some(peer)
        };
        if is_due && let Err(error) = self.copy_rows(peer).await {
            tracing::warn!(%peer, %error, "failed to copy the site's settings from another edge");
        }
    }

    async fn copy_rows(&self, peer: PeerId) -> Result<(), Failure> {
        let mut theirs = BTreeMap::<String, Record>::new();
        loop {
            let after = theirs.keys().next_back().cloned().unwrap_or_default();
            let page = self.fetch_rows(peer, &after).await?;
            let known = theirs.len();
            theirs.extend(page);
            if theirs.len() < known + PAGE {
                break;
            }
        }
        let records = self.records();
        let own = records.iter().collect::<Result<BTreeMap<_, _>, _>>()?;
        for (row, record) in own.iter().filter(|(row, _)| !theirs.contains_key(*row)) {
            match record {
                Record::Purged { .. } => records.remove(row).await?,
                Record::Rule(Some(_)) | Record::PathRule(_) => {
                    records.put(row, &Record::Rule(None)).await?;
                }
                Record::Dns(Some(_)) => records.put(row, &Record::Dns(None)).await?,
                _ => {}
            }
        }
        let mut new: Vec<_> = theirs.iter().filter(|(row, it)| own.get(*row) != Some(it)).collect();
        new.sort_by_key(|(_, record)| matches!(record, Record::Purged { .. }));
        for some in new.chunks(PAGE / 16) {
            let batch = some.iter().try_fold(records.batch(), |all, (row, it)| all.put(row, it))?;
            records.write(batch).await?;
        }
        Ok(())
    }
}
