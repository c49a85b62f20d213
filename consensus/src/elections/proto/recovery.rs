//! The block of a [recovery](aether_light::Checkpoint).
//!
//! Its only item is the byte 255 and the next validators, so that it can be applied without the
//! ticket that it came from. Validators vote for no block with such an item.

use std::sync::Arc;

use aether_light::{Applied, Certificate, GroupId, Handover, Header, Validators};

use crate::simplex::proto::{
    block::{Block, Payload},
    message::Chunk,
    replica::Tip,
};

const ITEM: u8 = 0xff;

/// Returns the recovery that ends `epoch` right after `tip`, whose state is `applied`.
///
/// `salt` tells two recoveries from one backup apart. It is added to the parent's view, which means
/// nothing in a block that nobody votes for.
pub(crate) fn after(
    group: &GroupId,
    tip: &Tip,
    epoch: u64,
    applied: Applied,
    next: Validators,
    salt: u32,
) -> Handover {
    let header = Header {
        height: tip.height + 1,
        epoch,
        view: tip.view + 1,
        parent_view: tip.view + u64::from(salt),
        parent: tip.hash,
        proposer: 0,
        time: tip.time,
        // `Block::new` sets these two.
        items: 0,
        payload: tip.hash,
        applied,
        next: Some(next.hash()),
    };
    Handover::unsigned(group, *block(group, header, &next).header(), next)
}

/// Returns a recovery's block, with its certificate.
pub(crate) fn chunk(group: &GroupId, recovery: &Handover) -> Chunk {
    let block = Arc::new(block(group, recovery.header, &recovery.next));
    Chunk { blocks: vec![block], finalization: recovery.finalization.clone() }
}

/// Returns the validators that a final block names, if it is a recovery.
pub(crate) fn named(block: &Block, finalization: Option<&Certificate>) -> Option<Validators> {
    finalization.filter(|finalization| finalization.is_unsigned())?;
    Validators::decode(block.items().next()?.strip_prefix(&[ITEM])?).ok()
}

fn block(group: &GroupId, header: Header, next: &Validators) -> Block {
    let mut payload = Payload::default();
    let fits = payload.push(&[&[ITEM], &next.encode()[..]].concat());
    assert!(fits, "a validator set is smaller than a block");
    Block::new(group, header, payload)
}
