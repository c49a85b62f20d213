//! Fuzzing of the messages between the nodes of a sharded map.

use prost::Message as _;

use super::{replica::Response, router::Envelope, table::Table};

/// Decodes a call to a shard, its response, and the table of shards.
pub fn shard(data: &[u8]) {
    if let Ok(envelope) = Envelope::decode(data) {
        assert_eq!(Envelope::decode(&envelope.encode_to_vec()[..]), Ok(envelope));
    }
    if let Ok(response) = Response::decode(data) {
        assert_eq!(Response::decode(&response.encode_to_vec()[..]), Ok(response));
    }
    if let Ok(table) = serde_json::from_slice::<Table>(data) {
        for shard in &table.shards {
            shard.parsed_ticket();
        }
        let json = serde_json::to_vec(&table).expect("a table can be encoded");
        assert_eq!(serde_json::from_slice(&json).ok(), Some(table));
    }
}
