//! Copying a space's content into a new space, which may have another mode and owner.

use std::error::Error;

use aether_task::{Spawn as _, spawn_blocking};

use super::Spaces;
use crate::{
    attachments::NAMES_MAP,
    log::proto::{
        directory::{DELETED, DOCUMENTS, RECORDS, RENEWED},
        entry::{Collection, KEPT_FILES, Kind},
        map::{self, Action, Edit, counter},
        space::Mode,
    },
    maps::bylines_map,
    people::cards_map,
    replication::{OpenError, Space},
};

type Cause = Box<dyn Error + Send + Sync>;

/// About how many bytes of keys and values are written at a time.
const BATCH_BYTES: usize = 256 << 10;

/// An error copying a space. No copy is left, unless the node has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopySpaceError {
    /// This node has received nothing, lacks keys, or has only its share of a partitioned map.
    #[error("this node can't read all of the space: copy it on a member that can")]
    Incomplete,
    /// A space can't be opened or created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A value, document or attachment can't be read or written.
    #[error("failed to copy the space's content")]
    Content(#[source] Cause),
}

impl Spaces {
    /// Creates a space with the content that this node has of another: the latest values of its
    /// collections, its [listed](Space::contents) documents and its attachments. Members and
    /// history aren't copied, and writes meanwhile may be missed. Returns once the copy is durable.
    ///
    /// # Errors
    /// See [`CopySpaceError`].
    pub async fn copy(
        &self,
        from: &Space,
        name: &str,
        mode: Mode,
    ) -> Result<Space, CopySpaceError> {
        // A node that was expelled may still copy what it has, and so may one that has imported it.
        let me = self.driver.node.secret_key().public();
        let reads_all = from.visit(move |replica, _| {
            let had_role = replica.own_role().or(replica.access().highest_grant(me)).is_some();
            let has_imported = !replica.genesis().is_private() && !replica.access().is_empty();
            (had_role || has_imported) && replica.store().locked() == 0
        });
        if reads_all.await != Some(true) || from.is_partitioned() {
            return Err(CopySpaceError::Incomplete);
        }
        let to = self.create_as(name, mode).await?;
        let spaces = self.clone();
        let from = from.clone();
        // In a task, so that a dropped future leaves no part of a copy.
        let copying = self.driver.runtime.spawn_task(async move {
            let Err(cause) = Box::pin(copy_content(&from, &to)).await else { return Ok(to) };
            spaces.delete(to.id()).await?;
            Err(CopySpaceError::Content(cause))
        });
        copying.await.map_err(|_| OpenError::Closed)?
    }
}

async fn copy_content(from: &Space, to: &Space) -> Result<(), Cause> {
    let spaces = (from.clone(), to.clone());
    spawn_blocking(move || copy_collections(&spaces.0, &spaces.1)).await??;
    for name in from.contents()?.documents {
        for template in from.templates_of(&name)? {
            from.document_from(&name, &template).copy_into(to, &name).await?;
        }
    }
    let mut after = None;
    while let Some(file) = from.attachments().list("", after.as_deref(), 1)?.pop() {
        let content = from.attachments().open(&file).await?;
        content.fetch().await?;
        to.attachments().put_reader(&file.name, &file.media_type, content.reader()).await?;
        after = Some(file.name);
    }
    Ok(())
}

/// Copies the maps, sets, counters and registers as of one moment. Blocks.
fn copy_collections(from: &Space, to: &Space) -> Result<(), Cause> {
    let attachments = Collection::new(Kind::Map, NAMES_MAP);
    let of_documents = [*DELETED, *DOCUMENTS, *RECORDS, *RENEWED];
    let skipped = [of_documents, [*KEPT_FILES, attachments, cards_map(), bylines_map()]].concat();
    let rows = from.storage().snapshot(from.store().snapshot())?;
    let mut edits = Vec::new();
    let mut bytes = 0;
    for row in map::scan_all(&rows) {
        let (collection, key, alive) = row?;
        let Some(value) = alive.last(&rows, from.feeds())? else { continue };
        bytes += size_of::<Edit>() + key.len() + value.len();
        let action = match collection.kind() {
            _ if skipped.contains(&collection) => continue,
            Kind::Counter => Action::Add(counter::sum(&alive).try_into()?),
            _ => Action::Put(value),
        };
        edits.push(Edit::new(collection, key, action)?);
        if bytes >= BATCH_BYTES {
            to.runtime().block_on(to.edit(std::mem::take(&mut edits)))?;
            bytes = 0;
        }
    }
    to.runtime().block_on(to.edit(edits))?;
    Ok(())
}
