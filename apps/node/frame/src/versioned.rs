//! Keyspaces that state the version of their layout, so that no release misreads a later one's.

use aether_store::{Batch, Keyspace, Store};
use anyhow::ensure;

/// The row with the version, as one byte. A keyspace without it has the first.
const ROW: &str = "version";

/// A keyspace's name, and the version of its rows that this release reads and writes.
pub struct Layout {
    pub keyspace: &'static str,
    pub version: u8,
}

impl Layout {
    /// Opens the keyspace if it exists. Fails if a later release has changed its layout.
    pub fn open_existing(&self, store: &Store) -> anyhow::Result<Option<Keyspace>> {
        let Self { keyspace, version } = *self;
        if !store.keyspaces().iter().any(|name| name == keyspace) {
            return Ok(None);
        }
        let rows = store.keyspace(keyspace)?;
        ensure!(
            rows.get(ROW.as_bytes())?.is_none_or(|found| *found == [version]),
            "the keyspace {keyspace} was written by a newer release: upgrade this node"
        );
        Ok(Some(rows))
    }

    /// Starts a batch that states the version.
    pub fn batch(&self, rows: &Keyspace) -> Batch {
        let mut batch = Batch::new();
        batch.put(rows, ROW, &[self.version]);
        batch
    }
}

#[cfg(test)]
mod tests {
    use aether_store::{Durability, Options};

    use super::*;

    #[tokio::test]
    async fn only_a_later_layout_is_refused() {
        let store = Store::temporary(Options::default()).unwrap();
        let [own, later] = [1, 2].map(|version| Layout { keyspace: "rows", version });
        assert!(own.open_existing(&store).unwrap().is_none());
        let rows = store.keyspace("rows").unwrap();
        assert!(own.open_existing(&store).unwrap().is_some());
        store.commit(own.batch(&rows), Durability::Buffered).await.unwrap();
        assert!(own.open_existing(&store).unwrap().is_some());
        store.commit(later.batch(&rows), Durability::Buffered).await.unwrap();
        assert!(own.open_existing(&store).is_err_and(|why| why.to_string().contains("upgrade")));
    }
}
