//! Subscriptions to a registry's changes.

use tokio::sync::broadcast::{Receiver, error::RecvError};

/// A change of one name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The name.
    pub name: String,
    /// The change's version.
    pub version: u64,
    /// The height of the block with the change.
    pub height: u64,
    /// The block's time, in milliseconds since 1970.
    pub time: u64,
    /// The new value; `None` if the name was removed.
    pub value: Option<String>,
}

/// Changes that a [`Watch`] has missed, because it was read too slowly or its member installed a
/// snapshot. The watch goes on after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("missed {count} changes up to version {version}: read the entries again")]
#[non_exhaustive]
pub struct Missed {
    /// The number of changes, of any name.
    pub count: u64,
    /// The version of the last of them.
    pub version: u64,
}

/// What the registry tells its watches.
#[derive(Clone, Debug)]
pub(crate) enum Notice {
    Changed(Event),
    /// The registry got to this version without applying the changes, from a snapshot.
    SkippedTo(u64),
}

/// A subscription to changes, from [`Registry::watch`](crate::Registry::watch).
#[derive(Debug)]
pub struct Watch {
    changes: Receiver<Notice>,
    /// The version of the last change that was received.
    version: u64,
    prefix: String,
    ready: Option<Event>,
}

impl Watch {
    pub(crate) fn new(changes: Receiver<Notice>, version: u64, prefix: &str) -> Self {
        Self { changes, version, prefix: prefix.to_owned(), ready: None }
    }

    /// Waits for the next change. Returns `None` once the member has stopped.
    pub async fn next(&mut self) -> Option<Result<Event, Missed>> {
        loop {
            if let Some(event) = self.ready.take() {
                return Some(Ok(event));
            }
            let change = match self.changes.recv().await {
                Ok(Notice::Changed(change)) => change,
                Ok(Notice::SkippedTo(version)) if version > self.version => {
                    let count = version - self.version;
                    self.version = version;
                    return Some(Err(Missed { count, version }));
                }
                // After a lag, the gap in versions gives the number of missed changes.
                Ok(Notice::SkippedTo(_)) | Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return None,
            };
            let count = change.version.saturating_sub(self.version + 1);
            self.version = change.version;
            self.ready = change.name.starts_with(&self.prefix).then_some(change);
            if count > 0 {
                return Some(Err(Missed { count, version: self.version - 1 }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::broadcast;

    use super::*;

    fn change(version: u64, name: &str) -> Event {
        Event { name: name.into(), version, height: 1, time: 5, value: None }
    }

    fn notice(version: u64, name: &str) -> Notice {
        Notice::Changed(change(version, name))
    }

    #[tokio::test]
    async fn a_gap_in_the_versions_is_reported_whatever_its_reason() {
        let (sender, changes) = broadcast::channel(2);
        let mut watch = Watch::new(changes, 3, "a");
        let mut seen = Vec::new();
        for batch in [vec![4], vec![7], vec![8, 9, 10, 11]] {
            batch.iter().for_each(|version| drop(sender.send(notice(*version, "a"))));
            for _ in 0..batch.len().min(2) {
                seen.push(watch.next().await.unwrap());
            }
        }
        let removed = |version| Ok(change(version, "a"));
        let missed = |count, version| Err(Missed { count, version });
        assert_eq!(seen, [removed(4), missed(2, 6), removed(7), missed(2, 9)]);
        drop(sender.send(notice(12, "b")));
        drop(sender);
        assert_eq!(watch.next().await, Some(removed(10)));
        assert_eq!(watch.next().await, Some(removed(11)));
        assert_eq!(watch.next().await, None);
    }
}
