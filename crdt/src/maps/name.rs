//! Listing a map in the [directory] of its space.

use std::sync::atomic::{AtomicU64, Ordering};

use aether_store::ReadError;

use crate::{
    log::proto::{
        directory::{self, MAP_WRITERS, MAPS},
        map::{Action, Edit},
        time::Wall,
    },
    replication::{Space, WriteFailed, wall},
};

/// The prefix of the maps that Aether keeps for itself, which aren't listed.
const RESERVED: &str = "aether ";

/// A map's name, which the clones of a handle share.
pub(super) struct MapName {
    name: String,
    /// The wall time at which the name was found listed, in milliseconds; `u64::MAX` until then.
    listed_at: AtomicU64,
}

impl MapName {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), listed_at: AtomicU64::new(u64::MAX) }
    }

    /// Lists the name, unless this node has, or it is too long. This takes an entry of its own,
    /// since the name would keep any value beside it from being compacted.
    pub(super) async fn list(&self, space: &Space) -> Result<(), WriteFailed> {
        let now = wall();
        if now.as_millis() >= self.listed_at.load(Ordering::Relaxed)
            || self.name.starts_with(RESERVED)
        {
            return Ok(());
        }
        // If the store can't be read, the write reports it.
        if let Ok(Some(edit)) = self.listing(space, now) {
            space.edit(vec![edit]).await?;
        } else {
            self.listed_at.store(now.as_millis(), Ordering::Relaxed);
        }
        Ok(())
    }

    fn listing(&self, space: &Space, now: Wall) -> Result<Option<Edit>, ReadError> {
        let insert = |set, key: &[u8]| Edit::new(set, key, Action::Put(Vec::new())).ok();
        let Some(first) = insert(*MAPS, self.name.as_bytes()) else { return Ok(None) };
        let listed = directory::listers(space.storage(), space.feeds(), &MAPS, first.key(), now)?;
        if listed.is_empty() {
            return Ok(Some(first));
        }
        let author = space.node().secret_key().public();
        let key = [first.key(), &author.as_bytes()[..]].concat();
        let has_listed =
            listed.contains(&author) || directory::contains(space.storage(), &MAP_WRITERS, &key)?;
        Ok(if has_listed { None } else { insert(*MAP_WRITERS, &key) })
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::{Node, Preset};

    use super::*;

    #[tokio::test]
    async fn a_name_is_listed_again_after_the_clock_is_set_back() {
        let node = Node::builder(Preset::Local).mesh("names").spawn().await.unwrap();
        let space = crate::Spaces::open(&node).await.unwrap().create("notes").await.unwrap();
        let name = MapName::new("ages");
        name.list(&space).await.unwrap();
        assert_eq!(name.listing(&space, wall()).unwrap(), None);
        let again = name.listing(&space, Wall::default()).unwrap().unwrap();
        assert_eq!(*again.collection(), *MAPS);
        node.shutdown().await;
    }
}
