//! Joining a topic for peers that can't reach each other.

use std::{sync::Weak, time::Duration};

use super::{OWN_TOPICS, TopicId, TopicsDriver};

/// How long a node stays in a topic after a peer has last asked for that.
pub(crate) const CARRY_LEASE: Duration = Duration::from_secs(60);
/// Maximum topics that a node is in only for others.
const MAX_CARRIED: usize = 32;

impl TopicsDriver {
    /// Joins a topic without a handle or a name. It is left early if this node needs the room.
    pub(super) fn carry(&mut self, topic: TopicId) {
        let counted = self.open.values().filter(|open| !open.name.starts_with(OWN_TOPICS));
        let carried = counted.clone().filter(|open| open.name.is_empty()).count();
        let has_room = carried < MAX_CARRIED && counted.count() < self.max_topics;
        if has_room && !self.open.contains_key(&topic) {
            tracing::debug!(?topic, "carrying a topic for peers");
            self.join(topic, String::new(), Weak::new());
        }
        if let Some(open) = self.open.get_mut(&topic) {
            open.repair_until = self.clock.now() + CARRY_LEASE;
        }
    }
}
