//! Finding and removing the values and files that a guest or a visitor wrote. The removals are
//! ordinary ones, so they reach all replicas. Edits of documents stay.

use aether_crdt::{Author, LookupError, Space};
use aether_mesh::PeerId;
use aether_node_api::{apps::AppResource, problem::Problem};
use aether_node_spaces::{attachments, spaces::routes::write_problem};
use aether_task::spawn_blocking;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AppHost;

/// The map that names a space's files.
pub(super) const FILES: &str = "aether attachments";
/// The number of keys that one entry removes, and of files that are listed at a time.
const CHUNK: usize = 200;

/// One of a space's maps, or its files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Collection {
    Map(String),
    Files,
}

impl Collection {
    /// Returns who wrote a key, and the bytes of its value or file. Blocks.
    pub(super) fn look_up(&self, space: &Space, key: &str) -> Result<Option<Stored>, Problem> {
        let key = key.to_owned();
        match self {
            Self::Map(name) => {
                let map = space.map::<String, Value>(name);
                let size = match map.get(&key) {
                    Ok(None) => return Ok(None),
                    Ok(Some(value)) => value.to_string().len() as u64,
                    Err(error @ (LookupError::Store(_) | LookupError::Left)) => {
                        return Err(Problem::busy(error));
                    }
                    // It isn't JSON, so no page wrote it.
                    Err(_) => 0,
                };
                Ok(Some(Stored { author: map.author(&key).map_err(Problem::busy)?, size }))
            }
            Self::Files => {
                let files = space.attachments();
                let file = files.get(&key).map_err(attachments::routes::problem)?;
                let author = files.author(&key).map_err(Problem::busy)?;
                Ok(file.map(|file| Stored { author, size: file.size }))
            }
        }
    }

    fn keys(&self, space: &Space) -> Result<Vec<String>, Problem> {
        let mut keys: Vec<String> = Vec::new();
        if let Self::Map(name) = self {
            for item in space.map::<String, Value>(name).iter() {
                match item {
                    Ok((key, _)) => keys.push(key),
                    Err(error @ (LookupError::Store(_) | LookupError::Left)) => {
                        return Err(Problem::busy(error));
                    }
                    Err(_) => {}
                }
            }
            return Ok(keys);
        }
        loop {
            let page = space.attachments().list("", keys.last().map(String::as_str), CHUNK);
            let page = page.map_err(attachments::routes::problem)?;
            if page.is_empty() {
                return Ok(keys);
            }
            keys.extend(page.into_iter().map(|file| file.name));
        }
    }

    pub(super) async fn remove(&self, space: &Space, keys: &[String]) -> Result<(), Problem> {
        let Self::Map(name) = self else {
            for name in keys {
                space.attachments().remove(name).await.map_err(attachments::routes::problem)?;
            }
            return Ok(());
        };
        let map = space.map::<String, Value>(name);
        for some in keys.chunks(CHUNK) {
            let batch = some.iter().try_fold(map.batch(), |batch, key| batch.remove(key));
            map.write_as(batch.map_err(write_problem)?, None).await.map_err(write_problem)?;
        }
        Ok(())
    }
}

/// A value or a file.
pub(super) struct Stored {
    author: Option<Author>,
    pub(super) size: u64,
}

impl Stored {
    pub(super) fn is_by(&self, node: PeerId, guest: &str) -> bool {
        let of_node = self.author.as_ref().filter(|author| author.node == node);
        of_node.is_some_and(|author| author.guest.as_deref() == Some(guest))
    }
}

impl AppHost {
    /// Removes what a guest wrote in the spaces of an app, and returns how many keys that were.
    pub(super) async fn erase_in_app(&self, app: &str, guest: &str) -> Result<usize, Problem> {
        let app = self.registry.get(app)?;
        let granted = app.grants.iter().filter(|grant| grant.kind == AppResource::Space);
        let mut count = 0;
        for id in granted.map(|grant| &grant.id).chain(app.spaces.keys()) {
            // The node may have deleted it.
            if let Ok(space) = self.resources.spaces.get(id).await {
                count += self.erase(&space, guest).await?;
            }
        }
        Ok(count)
    }

    /// The same for one space. This reads all of it.
    pub(super) async fn erase(&self, space: &Space, guest: &str) -> Result<usize, Problem> {
        let find = {
            let space = space.clone();
            let node = self.node.id();
            let guest = guest.to_owned();
            move || {
                let maps = space.contents().map_err(Problem::busy)?.maps;
                let mut found = Vec::new();
                for collection in maps.into_iter().map(Collection::Map).chain([Collection::Files]) {
                    let mut keys = Vec::new();
                    for key in collection.keys(&space)? {
                        if collection
                            .look_up(&space, &key)?
                            .is_some_and(|one| one.is_by(node, &guest))
                        {
                            keys.push(key);
                        }
                    }
                    found.push((collection, keys));
                }
                Ok::<_, Problem>(found)
            }
        };
        let mut count = 0;
        for (collection, keys) in spawn_blocking(find).await.map_err(Problem::busy)?? {
            collection.remove(space, &keys).await?;
            count += keys.len();
        }
        Ok(count)
    }
}
