//! A group's data in the node's store: finalized blocks and state rows.

mod anchor;
pub(crate) mod block_row;
pub(crate) mod chain;
pub(crate) mod frozen;
pub(crate) mod heights;
pub(crate) mod log_file;
pub(crate) mod rows;
pub(crate) mod source;

/// Returns the abbreviated group id used in the store and on the wire.
pub(crate) fn short_id(group: &aether_light::GroupId) -> String {
    group.to_string()[..32].to_owned()
}

/// Returns the name of a group's vote log.
pub(crate) fn log_name(group: &aether_light::GroupId) -> String {
    format!("group-{}", short_id(group))
}

/// Whether a log of the store is a group's vote log.
pub(crate) fn is_vote_log(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.strip_prefix("group-").is_some_and(is_id)
}
