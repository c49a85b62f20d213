//! The connection from a command to a running node.

use std::path::{Path, PathBuf};

use aether_node_api::{
    client::{ApiFile, Client, ClientError, ClientOptions, WrongListener},
    problem::Problem,
};
use anyhow::Context as _;

use super::{Common, NoNode, Remote, system_node::SystemNode};
use crate::typed;

const START_SERVICE: &str = "start it, as with `sudo systemctl start aether`";

/// A client for a running node, with context for the error if the node is unreachable.
pub struct Connected {
    pub client: Client,
    /// How the URL was found.
    url_source: String,
    /// The system's node, if the client lacks the credentials in its data folder.
    locked: Option<SystemNode>,
    /// The data folder that named the URL, if one did, and the flags that go with it.
    found_in: Option<(PathBuf, Remote)>,
}

impl Connected {
    /// Creates a client for the node given by `--api`, `AETHER_API` or the data folder, or else
    /// for the system's node.
    pub fn new(common: &Common, remote: &Remote) -> anyhow::Result<Self> {
        if let Some(url) = &remote.api {
            // `aether run --api` takes an address, so take the same here.
            let url = typed::trim(url);
            let is_address = typed::socket(url).is_ok();
            let url = &if is_address { format!("http://{url}") } else { url.to_owned() };
            return Ok(Self {
                client: Client::with(url, &remote.apply_to(ClientOptions::default()))?,
                url_source: "from --api or AETHER_API".into(),
                locked: None,
                found_in: None,
            });
        }
        if let Some(system) = SystemNode::find(common)? {
            return Self::to_system(system, remote);
        }
        let data = common.data_folder()?;
        let path = ApiFile::path(&data);
        let file =
            ApiFile::read(&data).with_context(|| format!("can't read {}", path.display()))?;
        let Some(file) = file else {
            let system = SystemNode::installed().ok().flatten().and_then(|node| node.data);
            let system = system.filter(|system| *system != data);
            let message = format!(
                "no node runs on {}; start it with `aether run`, or point to another with --data \
                 or --api{}",
                data.display(),
                system.map_or(String::new(), |system| {
                    format!(" (the system's node has --data {})", system.display())
                })
            );
            return Err(NoNode(message).into());
        };
        Self::by_file(&file, &data, remote)
    }

    fn by_file(file: &ApiFile, data: &Path, remote: &Remote) -> anyhow::Result<Self> {
        let path = ApiFile::path(data);
        let url_source = format!("from {}, written by process {}", path.display(), file.pid);
        let client = Client::with(&file.api, &remote.apply_to(file.options_in(data)))?;
        let found_in = Some((data.to_owned(), remote.clone()));
        Ok(Self { client, url_source, locked: None, found_in })
    }

    /// Returns a new client if the node's data folder now names another URL, as after a restart
    /// on a port that the system chose.
    pub fn moved(&self) -> Option<Self> {
        let (data, remote) = self.found_in.as_ref()?;
        let file = ApiFile::read(data).ok()?.filter(|file| file.api != self.client.url())?;
        Self::by_file(&file, data, remote).ok()
    }

    /// Uses the data folder if this user can read it, and else the address in the settings.
    fn to_system(system: SystemNode, remote: &Remote) -> anyhow::Result<Self> {
        let file = system.file.display();
        match system.data.as_ref().map(|data| (ApiFile::read(data), data)) {
            Some((Ok(Some(found)), data)) => return Self::by_file(&found, data, remote),
            Some((Ok(None), _)) => {
                let why = format!("the system's node of {file} isn't running; {START_SERVICE}");
                return Err(NoNode(why).into());
            }
            Some((Err(_), _)) | None => {}
        }
        let url = system.url().with_context(|| system.advice())?;
        let options = system.data.as_deref().map(ClientOptions::for_owner_of).unwrap_or_default();
        let client = Client::with(&url, &remote.apply_to(options))?;
        Ok(Self {
            client,
            url_source: format!("from {file}"),
            locked: Some(system),
            found_in: None,
        })
    }

    /// Adds advice to the error if the node is unreachable.
    pub fn explain<T>(&self, result: Result<T, ClientError>) -> anyhow::Result<T> {
        static WARNING: std::sync::Once = std::sync::Once::new();
        if self.client.saw_stale_answer() {
            WARNING.call_once(|| {
                super::output::note(
                    "this node reaches no quorum, so its answer may be out of date",
                );
            });
        }
        result.map_err(|error| match (&error, &self.locked) {
            (ClientError::Unreachable { source, .. }, locked) => {
                let start =
                    if locked.is_some() { START_SERVICE } else { "start it with `aether run`" };
                let url = self.client.url();
                let from = &self.url_source;
                NoNode(match WrongListener::within(source) {
                    None => format!("no node answers at {url} ({from}); {start}"),
                    Some(why) => {
                        let why = super::output::sanitize(&why.to_string());
                        format!("the node at {url} ({from}) has stopped, and {why}; {start}")
                    }
                })
                .into()
            }
            (
                ClientError::Refused(Problem { status: 401, .. }) | ClientError::Untrusted { .. },
                Some(system),
            ) => anyhow::Error::new(error).context(system.advice()),
            (ClientError::Refused(Problem { status: 405, .. }), _) => anyhow::Error::new(error)
                .context("the node's release may lack this request: upgrade the node"),
            _ => error.into(),
        })
    }
}
