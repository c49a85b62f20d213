//! Requests from document tasks to the driver. The tasks read the store directly.

use aether_core::Time;

use super::{Driver, OpenSpace, Reply, WriteFailed, Writer, active_space};
use crate::{
    log::proto::{
        directory,
        entry::{Collection, Draft},
        id::{FeedId, SpaceId},
        store,
    },
    replication::proto::replica::{Input, WriteError},
};

impl OpenSpace {
    pub(super) fn writer(&mut self, now: Time) -> Writer {
        Writer { feed: self.replica.own_feed(now), rebuilt: self.rebuilt }
    }
}

impl Driver {
    pub(super) fn append(
        &mut self,
        space: SpaceId,
        document: Collection,
        feed: FeedId,
        ops: Vec<Vec<u8>>,
        listing: Vec<(Collection, Vec<u8>)>,
        reply: Reply,
    ) {
        let now = self.now();
        let Some(open) = active_space(&mut self.spaces, &space) else {
            return drop(reply.send(Err(WriteFailed::Left)));
        };
        if open.replica.own_feed(now) != feed {
            return drop(reply.send(Err(WriteFailed::Outrun)));
        }
        let mut draft = Draft::new();
        for op in ops {
            if let Err(error) = draft.op(document, op) {
                return drop(reply.send(Err(WriteError::Draft(error).into())));
            }
        }
        for (of, op) in listing {
            // If the entry is full, the document's next one lists it.
            let _ = draft.op(of, op);
        }
        open.last_token += 1;
        let token = open.last_token;
        open.waiting.insert(token, vec![(Vec::new(), reply)]);
        // No entries need to be cited: a document change lists its own dependencies, and a replica
        // buffers the change until it has them.
        self.handle(space, Input::Write { token, draft, cites: Vec::new() });
    }

    /// Saves a document's file. Skipping this only makes the document slower to open.
    pub(super) fn save_file(
        &mut self,
        space: SpaceId,
        document: &Collection,
        file: &[u8],
        writer: Writer,
    ) {
        let now = self.now();
        let Some(open) = active_space(&mut self.spaces, &space) else { return };
        let is_stale = open.replica.store().stale().contains(document);
        if is_stale || open.replica.has_failed() || open.writer(now) != writer {
            return;
        }
        if directory::is_deleted(open.replica.store().rows(), document).unwrap_or(true) {
            return;
        }
        let changes = [(store::file_row(document), Some(file.to_vec()))].into();
        self.pending.bytes += file.len();
        open.opened.storage.write(&changes, &mut self.pending.batch);
    }
}
