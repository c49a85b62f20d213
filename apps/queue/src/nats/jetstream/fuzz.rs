//! Fuzzing of JetStream's requests.

use aether_core::Time;

use super::{
    consumers,
    json::Fields,
    pull::Pull,
    streams::{self, ConsumerLimits},
    writes,
};
use crate::{model::message::trace_in, nats::protocol::Message};

/// Parses JetStream's settings, pull requests, message headers and acknowledgements.
pub fn jetstream(data: &[u8]) {
    let _ = Fields::parse(data).and_then(|fields| streams::read_config("S", fields, 3));
    let consumer = |fields| consumers::read_config(fields, ConsumerLimits::default());
    if let Ok((config, notes)) = Fields::parse(data).and_then(consumer) {
        let stored = consumers::Notes::of("c", &config);
        let shown = |notes| consumers::write_config("c", &config, notes);
        assert_eq!(shown(&stored), shown(&notes));
    }
    let _ = Pull::parse(b"inbox", data, Time::from_millis(1000));
    let message = Message { headers: data, ..Message::default() };
    let _ = writes::read_message("S", "subject", message);
    let _ = writes::read_task("queue", message);
    trace_in(data);
    writes::read_receipt(&String::from_utf8_lossy(data));
    writes::read_ack(b"-NAK", data);
}
