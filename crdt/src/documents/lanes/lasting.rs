//! Lanes that never end, and belong to one user: the node's own, or one of its guests.
//!
//! | bytes | a leased lane | a free lane |
//! |---|---|---|
//! | 32 | the node's key | the same |
//! | 8 | the incarnation of its feed | a hash of the user |
//! | 1 or 8 | the slot | any bytes |
//!
//! A leased lane comes with a *pass*, a keyed hash of it and its user. So the node recognizes it
//! after it has lost all but its key.

use aether_core::{Domain, Hash, PublicKey};

use super::{LASTING_BITS, LaneError, digest};
use crate::{log::proto::id::FeedId, replication::Space};

const USER: Domain = Domain::new("aether 2027-01 lane user v1");
const PASS: Domain = Domain::new("aether 2027-01 lane pass v1");

/// A lane whose changes never have to be rewritten. See [`Space::lease_lasting_lane`] and
/// [`LastingLane::free_prefix`].
///
/// Changes in a free lane, or in one from an earlier feed, are *detached*: each names its lane,
/// since that doesn't follow from the feed that carries it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastingLane {
    bytes: Vec<u8>,
    pub(in crate::documents) guest: Option<String>,
}

fn hash_user(guest: Option<&str>) -> Hash {
    let name = guest.unwrap_or_default().as_bytes();
    USER.hasher().update(&[guest.is_some().into()]).update(name).finish()
}

impl LastingLane {
    pub(in crate::documents) fn of(node: &PublicKey, suffix: &[u8], guest: Option<&str>) -> Self {
        Self { bytes: [&node.as_bytes()[..], suffix].concat(), guest: guest.map(str::to_owned) }
    }

    /// Returns the start of a user's free lanes, which need no lease. Any eight bytes complete one.
    pub fn free_prefix(node: &PublicKey, guest: Option<&str>) -> Vec<u8> {
        [node.as_bytes(), &hash_user(guest).as_bytes()[..8]].concat()
    }

    /// Returns the bytes from which the lane's actors are derived.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the bytes after the node's key.
    pub(in crate::documents) fn suffix(&self) -> &[u8] {
        &self.bytes[PublicKey::LEN..]
    }

    /// Returns the lane's slot, if it was leased in this feed of the node.
    pub(in crate::documents) fn slot_in(&self, feed: &FeedId) -> Option<u8> {
        match self.suffix().strip_prefix(&feed.incarnation.to_be_bytes())? {
            [slot] => Some(*slot),
            _ => None,
        }
    }
}

impl Space {
    /// Leases a lane to a user for good, and returns it with its pass. `holder` is a random name
    /// that the editor keeps. Asking again returns the same lane, until the node starts a new feed.
    ///
    /// # Errors
    /// This node can't write to the space, or its feed has leased 96 such lanes.
    #[doc(hidden)]
    pub async fn lease_lasting_lane(
        &self,
        holder: &str,
        guest: Option<&str>,
    ) -> Result<(LastingLane, Hash), LaneError> {
        let holder = digest(&format!("{}{holder}", hash_user(guest))) >> LASTING_BITS;
        let bytes = self.lease(holder).await?.to_bytes();
        let pass = self.lane_pass(&bytes, guest);
        Ok((LastingLane { bytes, guest: guest.map(str::to_owned) }, pass))
    }

    /// Checks that a lane is a user's. A free one needs no pass.
    ///
    /// # Errors
    /// It isn't.
    #[doc(hidden)]
    pub fn lasting_lane(
        &self,
        bytes: Vec<u8>,
        pass: &[u8],
        guest: Option<&str>,
    ) -> Result<LastingLane, LaneError> {
        let prefix = LastingLane::free_prefix(&self.node().secret_key().public(), guest);
        let is_free = bytes.strip_prefix(&prefix[..]).is_some_and(|rest| rest.len() == 8);
        // Hashes are compared, so that timing reveals nothing.
        if !is_free && PASS.hash(pass) != PASS.hash(self.lane_pass(&bytes, guest).as_ref()) {
            return Err(LaneError::Foreign);
        }
        Ok(LastingLane { bytes, guest: guest.map(str::to_owned) })
    }

    fn lane_pass(&self, lane: &[u8], guest: Option<&str>) -> Hash {
        let mut hasher = PASS.hasher();
        hasher.update(&self.node().secret_key().to_bytes()).update(self.id().as_hash().as_ref());
        hasher.update(hash_user(guest).as_ref()).update(lane).finish()
    }
}
