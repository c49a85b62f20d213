//! Saying that a command changed nothing.
//!
//! A command looks at the state before it asks for a change. The look only decides about a note on
//! stderr: the change is asked for anyway, and alone decides the output and the exit code.

use std::time::Duration;

use aether_node_api::client::ClientError;

use super::output;

/// The longest that a look may delay a command, as when a quorum is missing.
const PATIENCE: Duration = Duration::from_secs(3);

/// Returns the result of a read, unless it fails or is slow.
pub async fn look<T, E>(read: impl Future<Output = Result<T, E>>) -> Option<T> {
    tokio::time::timeout(PATIENCE, Box::pin(read)).await.ok()?.ok()
}

/// Says that the command changed nothing, if that is so.
pub fn note_if(is_unchanged: bool, why: &str) {
    if is_unchanged {
        output::note(&format!("nothing changed: {}", output::sanitize(why)));
    }
}

/// The keys of a removal that had no value.
pub struct Missing<'a> {
    keys: Vec<&'a str>,
    are_all: bool,
}

impl<'a> Missing<'a> {
    /// Reads the keys, for as long as one look may take.
    pub async fn among<T>(
        all: &'a [String],
        read: impl AsyncFn(&str) -> Result<T, ClientError>,
    ) -> Self {
        let mut keys = Vec::new();
        look(async {
            for key in all {
                match read(key).await {
                    Err(ClientError::Refused(why)) if why.status == 404 => keys.push(&key[..]),
                    found => drop(found?),
                }
            }
            Ok::<_, ClientError>(())
        })
        .await;
        Self { are_all: keys.len() == all.len(), keys }
    }

    /// Names them, once the removal has succeeded.
    pub fn note(&self) {
        let why = match self.keys[..] {
            [] => return,
            [key] => format!("key {key:?} not found"),
            [first, ..] => format!("{} keys not found, such as {first:?}", self.keys.len()),
        };
        if self.are_all { note_if(true, &why) } else { output::note(&why) }
    }
}
