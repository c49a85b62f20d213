//! An app's folder on the user's machine, and sending it to the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::SystemTime,
};

use aether_mesh::{
    BlobId,
    blobs::{Collection, Entry},
};
use aether_node_api::client::Client;
use anyhow::{Context as _, Error, ensure};
use reqwest::Method;

use super::pins::check_size;

/// The files of a folder by their paths in it, each with its size and the time of its last change.
pub(super) type Listing = BTreeMap<String, (u64, SystemTime)>;

pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let found = fs::canonicalize(path).with_context(|| unreadable(path))?;
        ensure!(found.is_dir(), "{} is a file: name the app's folder", path.display());
        Ok(Self(found))
    }

    /// Returns the folder, or its parent if it is a build's output.
    pub(super) fn project(&self) -> &Path {
        let is_output =
            ["build", "dist", "out", "public"].iter().any(|name| self.0.ends_with(name));
        self.0.parent().filter(|_| is_output).unwrap_or(&self.0)
    }

    /// Returns a name for the app.
    pub(super) fn name(&self) -> String {
        let name = self.project().file_name().unwrap_or_default();
        name.to_string_lossy().to_lowercase().replace([' ', '_', '.'], "-")
    }

    pub(super) fn list(&self) -> anyhow::Result<Listing> {
        let mut listing = Listing::new();
        let mut bytes = 0;
        let mut prefixes = vec![String::new()];
        while let Some(prefix) = prefixes.pop() {
            let folder = self.0.join(&prefix);
            for entry in fs::read_dir(&folder).with_context(|| unreadable(&folder))? {
                let entry = entry.with_context(|| unreadable(&folder))?;
                let name = entry.file_name().to_string_lossy().into_owned();
                // Hidden files hold secrets, and a link may lead to some.
                if name.starts_with('.') || name == "node_modules" {
                    continue;
                }
                let about = entry.metadata().with_context(|| unreadable(&entry.path()))?;
                if about.is_dir() {
                    prefixes.push(format!("{prefix}{name}/"));
                    continue;
                }
                ensure!(about.is_file(), "{prefix}{name} is a link or a device: put a copy there");
                listing.insert(format!("{prefix}{name}"), (about.len(), about.modified()?));
                bytes += about.len();
                check_size(listing.len(), bytes).map_err(Error::msg)?;
            }
        }
        let folder = self.0.display();
        ensure!(listing.contains_key("index.html"), "{folder} has no index.html: an app needs one");
        Ok(listing)
    }

    /// Sends the files to the node, and returns the id of their collection.
    pub(super) async fn upload(&self, client: &Client, files: &Listing) -> anyhow::Result<String> {
        let read = |name: &String| {
            let path = self.0.join(name);
            Ok((name.clone(), fs::read(&path).with_context(|| unreadable(&path))?))
        };
        upload(client, files.keys().map(read)).await
    }
}

fn unreadable(path: &Path) -> String {
    format!("can't read {}", path.display())
}

/// Sends the files that the node lacks, and returns the id of the collection of all.
pub async fn upload(
    client: &Client,
    files: impl Iterator<Item = anyhow::Result<(String, Vec<u8>)>>,
) -> anyhow::Result<String> {
    let kept = client.blobs().await?.blobs.into_iter().filter(|blob| blob.kept && blob.is_whole);
    let kept: BTreeSet<_> = kept.map(|blob| blob.id).collect();
    let send = async |content: Vec<u8>| {
        let entry = Entry { id: BlobId::of(&content), size: content.len() as u64 };
        if !kept.contains(&entry.id.to_string()) {
            // The app pins its releases, and deletes the old ones.
            let request = client.request(Method::POST, &["blobs"], &[("cache", &true)])?;
            client.send(request.body(content)).await?;
        }
        anyhow::Ok(entry)
    };
    let mut collection = Collection::new();
    for file in files {
        let (name, content) = file?;
        let entry = send(content).await?;
        collection.insert(&name, entry).with_context(|| format!("can't add {name:?}"))?;
    }
    Ok(send(collection.encode()?).await?.id.to_string())
}
