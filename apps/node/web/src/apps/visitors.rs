//! The visitors who have signed up at an app's public door. They are rows in the node's store, so
//! that a request and a sign-up cost the same however many there are.
//!
//! | key in `app-visitors` | value |
//! |---|---|
//! | `INSTANCE/visitor/KEY` | a [`Visitor`] in JSON |
//! | `INSTANCE/token/HASH` | the visitor's key, in JSON |
//! | `INSTANCE/count` | the number of visitors, in JSON |
//! | `unsettled/ID` | a write's [`Reservation`], in JSON |
//! | `version` | the version of this layout |
//!
//! `INSTANCE` is the [app's](Record::instance). A visitor's key has the form of a guest's.

use aether_mesh::Node;
use aether_node_api::{errors::error_chain, problem::Problem};
use aether_node_frame::versioned::Layout;
use aether_store::{Durability, Keyspace, Slice};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::{Mutex, OnceCell};

use super::{
    AppHost,
    authorship::Collection,
    forbidden,
    guests::{random_key, token_hash},
    registry::Record,
};

const LAYOUT: Layout = Layout { keyspace: "app-visitors", version: 1 };
const UNSETTLED: &str = "unsettled/";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Visitor {
    token_hash: String,
    /// The bytes that count against the quota.
    pub(super) used: u64,
}

/// The room that a visitor was charged for a write whose outcome isn't known yet.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Reservation {
    pub(super) id: String,
    pub(super) instance: String,
    pub(super) visitor: String,
    pub(super) space: String,
    pub(super) collection: Collection,
    pub(super) keys: Vec<String>,
    /// What the visitor's values of these keys cost before the write.
    pub(super) before: i64,
    /// What was charged besides.
    pub(super) added: i64,
}

impl Reservation {
    fn row(&self) -> String {
        format!("{UNSETTLED}{}", self.id)
    }

    fn visitors_row(&self) -> String {
        format!("{}/visitor/{}", self.instance, self.visitor)
    }
}

fn removed() -> Problem {
    forbidden("the app's owner has removed this visitor")
}

pub(super) struct Visitors {
    node: Node,
    /// Only a node that has had a public app has the keyspace.
    rows: OnceCell<Keyspace>,
    /// Held from reading a row until its change is visible.
    turn: Mutex<()>,
}

fn failed(error: impl std::error::Error + 'static) -> Problem {
    let detail = format!("failed to read or write the list of visitors: {}", error_chain(&error));
    Problem::new(StatusCode::INSUFFICIENT_STORAGE, detail)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("a row has only text and numbers")
}

impl Visitors {
    pub(super) fn open(node: &Node) -> anyhow::Result<Self> {
        let rows = LAYOUT.open_existing(node.store())?;
        Ok(Self { node: node.clone(), rows: OnceCell::new_with(rows), turn: Mutex::default() })
    }

    fn read<T: DeserializeOwned>(&self, row: &str) -> Result<Option<T>, Problem> {
        let Some(rows) = self.rows.get() else { return Ok(None) };
        let value = rows.get(row.as_bytes()).map_err(failed)?;
        value.map(|value| serde_json::from_slice(&value).map_err(failed)).transpose()
    }

    async fn write(
        &self,
        changes: impl IntoIterator<Item = (String, Option<Vec<u8>>)>,
        durability: Durability,
    ) -> Result<(), Problem> {
        let store = self.node.store();
        let rows = self.rows.get_or_try_init(async || store.keyspace(LAYOUT.keyspace)).await;
        let rows = rows.map_err(failed)?;
        let mut batch = LAYOUT.batch(rows);
        for (row, value) in changes {
            match value {
                Some(value) => batch.put(rows, row, &value),
                None => batch.remove(rows, row),
            };
        }
        store.commit(batch, durability).await.map_err(failed)
    }

    /// Returns the key of the visitor with a token.
    pub(super) fn with_token(
        &self,
        instance: &str,
        token: &str,
    ) -> Result<Option<String>, Problem> {
        self.read(&format!("{instance}/token/{}", token_hash(token)))
    }

    /// Returns the visitors whose keys have a prefix.
    pub(super) fn list(
        &self,
        instance: &str,
        prefix: &str,
    ) -> Result<Vec<(String, Visitor)>, Problem> {
        let Some(rows) = self.rows.get() else { return Ok(Vec::new()) };
        let start = format!("{instance}/visitor/");
        let mut all = Vec::new();
        for row in rows.prefix(format!("{start}{prefix}").as_bytes()) {
            let (row, value) = row.map_err(failed)?;
            let key = String::from_utf8_lossy(&row[start.len()..]).into_owned();
            all.push((key, serde_json::from_slice(&value).map_err(failed)?));
        }
        Ok(all)
    }

    /// Durably adds a visitor, unless one has this token.
    pub(super) async fn add(
        &self,
        app: &Record,
        name: &str,
        token: &str,
        limit: u32,
    ) -> Result<(), Problem> {
        let instance = &app.instance;
        let _turn = self.turn.lock().await;
        if self.with_token(instance, token)?.is_some() {
            return Ok(());
        }
        let count: u32 = self.read(&format!("{instance}/count"))?.unwrap_or_default();
        if count >= limit {
            return Err(forbidden(format!(
                "this app has reached its limit of {limit} visitors: ask its owner to raise it"
            )));
        }
        let key = loop {
            let key = random_key(name)?;
            let is_taken = self.read::<Visitor>(&format!("{instance}/visitor/{key}"))?.is_some();
            if !is_taken && !app.invites.contains_key(&key) {
                break key;
            }
        };
        let visitor = Visitor { token_hash: token_hash(token), used: 0 };
        let changes = [
            (format!("{instance}/visitor/{key}"), Some(encode(&visitor))),
            (format!("{instance}/token/{}", visitor.token_hash), Some(encode(&key))),
            (format!("{instance}/count"), Some(encode(&(count + 1)))),
        ];
        self.write(changes, Durability::Synced).await
    }

    /// Durably removes a visitor. Returns whether there was one with this key.
    async fn remove(&self, instance: &str, key: &str) -> Result<bool, Problem> {
        let _turn = self.turn.lock().await;
        let row = format!("{instance}/visitor/{key}");
        let Some(visitor) = self.read::<Visitor>(&row)? else { return Ok(false) };
        let count: u32 = self.read(&format!("{instance}/count"))?.unwrap_or_default();
        let changes = [
            (row, None),
            (format!("{instance}/token/{}", visitor.token_hash), None),
            (format!("{instance}/count"), Some(encode(&count.saturating_sub(1)))),
        ];
        self.write(changes, Durability::Synced).await.map(|()| true)
    }

    /// Removes the rows of an app that is gone.
    pub(super) async fn clear(&self, instance: &str) -> Result<(), Problem> {
        let _turn = self.turn.lock().await;
        let Some(rows) = self.rows.get() else { return Ok(()) };
        let removal = |(row, _): (Slice, _)| (String::from_utf8_lossy(&row).into(), None);
        let all = rows.prefix(format!("{instance}/").as_bytes()).map(|row| row.map(removal));
        self.write(all.collect::<Result<Vec<_>, _>>().map_err(failed)?, Durability::Synced).await
    }

    /// Charges a visitor for a write, unless that would exceed a quota. The write syncs the rows.
    pub(super) async fn reserve(&self, write: &Reservation, quota: u64) -> Result<(), Problem> {
        let _turn = self.turn.lock().await;
        let mut visitor: Visitor = self.read(&write.visitors_row())?.ok_or_else(removed)?;
        let used = visitor.used;
        let bytes = write.added;
        visitor.used = used.saturating_add_signed(bytes);
        if bytes > 0 && visitor.used > quota {
            let detail = format!(
                "no room for {bytes} more bytes: you use {used} of your {quota}; delete some of \
                 what you wrote"
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        let changes =
            [(write.visitors_row(), Some(encode(&visitor))), (write.row(), Some(encode(write)))];
        self.write(changes, Durability::Buffered).await
    }

    /// Replaces a reservation by what its keys cost now. If that is unknown, the charge stays.
    pub(super) async fn settle(
        &self,
        write: &Reservation,
        cost: Option<i64>,
    ) -> Result<(), Problem> {
        let _turn = self.turn.lock().await;
        let mut visitor: Option<Visitor> = self.read(&write.visitors_row())?;
        if let (Some(visitor), Some(cost)) = (&mut visitor, cost) {
            visitor.used = visitor.used.saturating_add_signed(cost - write.before - write.added);
        }
        let changes = [(write.visitors_row(), visitor.as_ref().map(encode)), (write.row(), None)];
        self.write(changes, Durability::Buffered).await?;
        visitor.map(drop).ok_or_else(removed)
    }

    /// Returns the reservations of the writes that are under way, or were when the node stopped.
    pub(super) fn unsettled(&self) -> Result<Vec<Reservation>, Problem> {
        let Some(rows) = self.rows.get() else { return Ok(Vec::new()) };
        let all = rows.prefix(UNSETTLED.as_bytes());
        all.map(|row| serde_json::from_slice(&row.map_err(failed)?.1).map_err(failed)).collect()
    }
}

impl AppHost {
    /// Removes a visitor, also from open pages. Returns whether there was one with this key.
    pub(super) async fn remove_visitor(&self, app: &str, key: &str) -> Result<bool, Problem> {
        let was_visitor = self.visitors.remove(&self.registry.get(app)?.instance, key).await?;
        self.registry.announce();
        Ok(was_visitor)
    }
}
