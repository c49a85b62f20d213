//! Telling a member whose messages are late from one that is silent.
//!
//! A link delivers in order, so on a slow one a heartbeat can wait behind many entries for longer
//! than an election timeout. Each frame therefore has the sender's time. A member is *late* while
//! bytes keep arriving from its node, and the frames among them were sent before its next message
//! was due. A member that has stopped isn't late, however much its node sends for other groups.

use std::time::Duration;

use aether_core::Time;

use super::Config;

/// The longest gap in a slow frame's bytes, as after a few lost packets.
const MAX_GAP: Duration = Duration::from_secs(3);

/// What has arrived over the link from one node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inflow {
    bytes: u64,
    last_byte_at: Time,
    /// When the last whole frame arrived, and when it was sent by the sender's clock.
    last_frame: Option<(Time, Time)>,
    /// Whether a large message is on its way. It may share a TCP connection with the others.
    pub(crate) awaits_large: bool,
}

impl Inflow {
    pub(crate) const fn on_frame(&mut self, now: Time, sent: Time) {
        self.last_frame = Some((now, sent));
    }

    /// Takes the link's count of received bytes.
    pub(crate) const fn on_count(&mut self, now: Time, bytes: u64) {
        if bytes != self.bytes {
            self.bytes = bytes;
            self.last_byte_at = now;
        }
    }

    /// Returns the sender's time of the last whole frame, if bytes still flow. The longer a frame
    /// has been arriving, the longer a gap in it may be.
    fn position(&self, now: Time) -> Option<Time> {
        let (arrived, sent) = self.last_frame?;
        let gap =
            if self.awaits_large { MAX_GAP } else { self.last_byte_at.since(arrived).min(MAX_GAP) };
        (now <= self.last_byte_at + gap).then_some(sent)
    }
}

/// A member's last message to one group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastMessage {
    /// The time by the sender's clock.
    sent: Time,
    next_check: Time,
}

impl LastMessage {
    pub(crate) fn new(now: Time, sent: Time, config: &Config) -> Self {
        Self { sent, next_check: now + config.election / 2 }
    }

    /// Returns whether the member's next message is late, at most once for each heartbeat.
    pub(crate) fn check_late(&mut self, now: Time, inflow: &Inflow, config: &Config) -> bool {
        let due = self.sent + config.heartbeat + config.election / 4;
        let is_late = now >= self.next_check
            && inflow.position(now).is_some_and(|position| (self.sent..due).contains(&position));
        if is_late {
            self.next_check = now + config.heartbeat;
        }
        is_late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the last millisecond of a minute at which a member is late. For each tick, `link`
    /// gives the count of bytes, and the sender's time of a frame for another group if one ends.
    fn last_late(link: impl Fn(u64) -> (u64, Option<u64>)) -> Option<u64> {
        const SENT: u64 = 900_000;
        let config = Config::default();
        let mut inflow = Inflow::default();
        inflow.on_frame(Time::ZERO, Time::from_millis(SENT));
        let mut last = LastMessage::new(Time::ZERO, Time::from_millis(SENT), &config);
        let is_late = |millis: &u64| {
            let now = Time::from_millis(*millis);
            let (bytes, frame) = link(*millis);
            frame.into_iter().for_each(|sent| inflow.on_frame(now, Time::from_millis(SENT + sent)));
            inflow.on_count(now, bytes);
            last.check_late(now, &inflow, &config)
        };
        (0..=60_000).step_by(50).filter(is_late).max()
    }

    #[test]
    fn a_member_is_late_only_while_earlier_bytes_arrive() {
        assert_eq!(last_late(|now| (now, None)), Some(60_000), "one large frame");
        assert_eq!(last_late(|now| (now / 700, None)), Some(60_000), "in bursts");
        assert_eq!(last_late(|now| (now, Some(now / 1000))), Some(60_000), "many small ones");
        assert_eq!(last_late(|_| (1, None)), None, "a dead node");
        assert_eq!(last_late(|now| (now.min(200), None)), None, "which had begun a frame");
        assert_eq!(last_late(|now| (now.min(9000), None)), Some(12_000), "or a slow frame");
        assert_eq!(last_late(|now| (now, Some(now))), None, "a stopped group on a busy node");
    }

    #[test]
    fn a_large_message_on_its_way_excuses_a_gap() {
        let mut inflow = Inflow { awaits_large: true, ..Inflow::default() };
        inflow.on_frame(Time::ZERO, Time::ZERO);
        assert!(inflow.position(Time::ZERO + MAX_GAP).is_some());
        assert!(inflow.position(Time::ZERO + 2 * MAX_GAP).is_none());
    }
}
