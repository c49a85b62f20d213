//! Reports of documents that are near a limit.

use super::{Driver, active_space};
use crate::{
    log::proto::id::SpaceId,
    replication::proto::replica::{Limit, Usage},
};

impl Driver {
    pub(super) fn on_near_limit(&mut self, space: SpaceId, usage: Usage) {
        let now = self.now();
        let Some(open) = active_space(&mut self.spaces, &space) else { return };
        open.replica.report_usage(now, usage);
        if let (Limit::Slots(_), Some(feed)) = (usage.limit, open.replica.own()) {
            // A new feed has new slots. Changing feeds now would fail the edits that are under way.
            self.forget_tip(space, feed);
        }
        self.drain(space);
    }
}
