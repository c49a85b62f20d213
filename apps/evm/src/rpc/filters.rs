//! Filters: cursors that a client polls, at any node. Each is a [`Bookmark`] whose secret is the
//! filter's id.
//!
//! Only a client that knows the id can move or remove a filter. A node that reaches no quorum
//! refuses a filter that it doesn't know with -32002.

use std::sync::Arc;

use aether_consensus::{
    Freshness,
    sharing::proto::{Bookmark, MAX_BOOKMARKS},
};
use alloy_primitives::U128;

use super::{
    Answer, Message, Rpc, answer,
    cursors::{Cursor, Events, Interest, new_id},
    error::Error,
    logs,
};

const fn secret(id: U128) -> [u8; 16] {
    id.to_be_bytes()
}

fn not_found() -> Error {
    Error::failed("filter not found")
}

impl Rpc {
    pub(super) async fn new_filter(&self, interest: Interest, message: &Message<'_>) -> Answer {
        let id = new_id()?;
        let data = serde_json::to_vec(&interest).map_err(Error::internal)?;
        let next = self.cursor(interest).await?.next;
        if !self.chain.mempool.sharing.bookmarks(|all, now| all.add(now, &secret(id), next, &data))
        {
            let why = format!("too many filters: the limit is {MAX_BOOKMARKS}");
            return Err(Error::limit(why));
        }
        self.exchange_filters(message).await?;
        answer(id)
    }

    pub(super) async fn filter_changes(&self, id: U128, message: &Message<'_>) -> Answer {
        let cursor = self.find_filter(id, message).await?.ok_or_else(not_found)?;
        if cursor.wants_headers() {
            self.chain.ticker.on_poll();
        }
        let from = cursor.next;
        let (events, next) = self.step(&self.chain.snapshot().await?, cursor).await?;
        let events = match events {
            Events::Headers(headers) => {
                answer(headers.iter().map(|header| header.hash).collect::<Vec<_>>())
            }
            Events::Transactions(hashes) => answer(hashes),
            Events::Logs(logs) => answer(logs),
        }?;
        // If the filter has moved meanwhile, another poll has reported these events.
        if !self.move_filter(id, from, next) || events.get() == "[]" {
            return answer([(); 0]);
        }
        // The filter has moved, so an error would lose the events.
        let _ = self.exchange_filters(message).await;
        Ok(events)
    }

    pub(super) async fn filter_logs(&self, id: U128, message: &Message<'_>) -> Answer {
        let cursor = self.find_filter(id, message).await?.ok_or_else(not_found)?;
        let Interest::Logs(filter) = &*cursor.interest else { return Err(not_found()) };
        self.move_filter(id, cursor.next, cursor.next);
        self.logs((**filter).clone()).await
    }

    pub(super) async fn uninstall_filter(&self, id: U128, message: &Message<'_>) -> Answer {
        while let Some(cursor) = self.find_filter(id, message).await? {
            if self.move_filter(id, cursor.next, Bookmark::REMOVED) {
                self.exchange_filters(message).await?;
                return answer(true);
            }
        }
        answer(false)
    }

    /// Returns a filter as its last poll has left it, at whichever node.
    async fn find_filter(&self, id: U128, message: &Message<'_>) -> Result<Option<Cursor>, Error> {
        let sharing = &self.chain.mempool.sharing;
        sharing.bookmarks(|all, now| all.ask(now, &secret(id)));
        self.exchange_filters(message).await?;
        let Some(bookmark) = sharing.bookmarks(|all, now| all.get(now, &secret(id))) else {
            // A client that hears "not found" starts anew, and misses the events in between.
            let is_sure = self.catch_up_for(message).await?;
            return if is_sure { Ok(None) } else { Err(Error::unavailable(Freshness::CutOff)) };
        };
        let interest = serde_json::from_slice(bookmark.data()).map_err(|_| not_found())?;
        if let Interest::Logs(filter) = &interest {
            logs::check(filter)?;
        }
        Ok(Some(Cursor { interest: Arc::new(interest), next: bookmark.position() }))
    }

    fn move_filter(&self, id: U128, from: u64, to: u64) -> bool {
        self.chain.mempool.sharing.bookmarks(|all, now| all.advance(now, &secret(id), from, to))
    }

    /// Waits for the validators, unless this member is cut off from them.
    async fn exchange_filters(&self, message: &Message<'_>) -> Result<(), Error> {
        let sharing = &self.chain.mempool.sharing;
        if self.catch_up_for(message).await? && !sharing.exchange_bookmarks().await {
            return Err(Error::unavailable("too few validators have answered: try again"));
        }
        Ok(())
    }
}
