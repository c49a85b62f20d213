//! Importing the records of an archive that a user supplies.

use tokio::sync::oneshot;

use super::{Driver, WriteFailed, active_space};
use crate::{
    log::proto::{archive::Record, id::SpaceId},
    replication::proto::replica::{Input, Offered},
};

impl Driver {
    pub(super) fn import(
        &mut self,
        space: SpaceId,
        records: Vec<Record>,
        reply: oneshot::Sender<Result<Offered, WriteFailed>>,
    ) {
        let Some(open) = active_space(&mut self.spaces, &space) else {
            // The caller may be gone.
            return drop(reply.send(Err(WriteFailed::Left)));
        };
        open.last_token += 1;
        let token = open.last_token;
        open.offers.insert(token, reply);
        self.handle(space, Input::Offer { token, records });
    }

    pub(super) fn on_imported(
        &mut self,
        space: SpaceId,
        token: u64,
        taken: Result<Offered, WriteFailed>,
    ) {
        let reply = self.spaces.get_mut(&space).and_then(|open| open.offers.remove(&token));
        if let Some(reply) = reply {
            let _ = reply.send(taken);
        }
    }
}
