//! The owner's key, which a map's creator shares with the members.
//!
//! Only an owner signs [checkpoints](crate::proto::checkpoint), and the creator has only some of
//! the partitions. So the control space holds the key. Its readers can already remove any value.

use std::sync::LazyLock;

use aether_core::SecretKey;

use crate::{
    log::proto::{
        entry::{Collection, Kind},
        map::{self, Action, Edit},
    },
    replication::{Space, WriteFailed},
};

static REGISTER: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Register, "owner key"));

/// Writes the key to the control space, if this node has it.
pub(crate) async fn share_owner_key(control: &Space) -> Result<(), WriteFailed> {
    let key = control.visit(|replica, _| replica.checkpoint_key().cloned()).await.flatten();
    let Some(key) = key.filter(|_| read(control).is_none()) else { return Ok(()) };
    let edit = Edit::new(*REGISTER, Vec::new(), Action::Put(key.to_bytes().to_vec()));
    control.edit(vec![edit.expect("a key fits in a register")]).await.map(drop)
}

/// Returns the key, once it has arrived.
pub(super) fn read(control: &Space) -> Option<SecretKey> {
    let values = map::get(&REGISTER, &[], control.storage(), control.feeds()).ok()?;
    let keys = values.into_iter().filter_map(|element| element.value.try_into().ok());
    keys.map(SecretKey::from_bytes).find(|key| control.genesis().is_owner(&key.public()))
}
