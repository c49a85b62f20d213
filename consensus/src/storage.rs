//! A group's data in the node's store: finalized blocks and state rows.

mod block_row;
pub(crate) mod chain;
pub(crate) mod frozen;
pub(crate) mod log_file;
pub(crate) mod rows;
pub(crate) mod source;

/// Returns the abbreviated group id used in the store and on the wire.
pub(crate) fn short_id(group: &aether_light::GroupId) -> String {
    group.to_string()[..32].to_owned()
}

/// Returns the name of a group's vote log.
fn log_name(group: &aether_light::GroupId) -> String {
    format!("group-{}", short_id(group))
}
