//! Names of Raft groups, by application.

use aether_core::PublicKey;
use aether_mesh::Node;

use super::{OpenError, Ticket};

/// The longest name within a namespace.
const MAX_NAME: usize = 48;

/// The names of one application's groups, which share a prefix.
///
/// An application instance named `orders` uses the group `PREFIX/orders`. It may also have
/// subgroups, such as `PREFIX/orders/7`, which don't count as instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Namespace {
    prefix: &'static str,
}

impl Namespace {
    /// Creates a namespace. The prefix must not contain a slash.
    pub const fn new(prefix: &'static str) -> Self {
        Self { prefix }
    }

    /// Returns the name of an instance's group.
    ///
    /// # Errors
    /// The name is not 1 to 48 characters from `a-z A-Z 0-9 . _ -`.
    pub fn group(self, name: &str) -> Result<String, OpenError> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if !(1..=MAX_NAME).contains(&name.len()) || !name.chars().all(is_plain) {
            return Err(OpenError::Name { name: name.to_owned() });
        }
        Ok(format!("{}/{name}", self.prefix))
    }

    /// Returns the instance that a group belongs to, or `None` if it is another application's.
    pub fn owner(self, group: &str) -> Option<&str> {
        self.below(group)?.split('/').next()
    }

    fn below(self, group: &str) -> Option<&str> {
        group.strip_prefix(self.prefix)?.strip_prefix('/')
    }

    /// Returns the name of the instance, if `group` is its main group rather than a subgroup.
    fn instance(self, group: &str) -> Option<&str> {
        self.below(group).filter(|name| !name.contains('/'))
    }

    /// Returns the name of the instance that a ticket is for.
    ///
    /// # Errors
    /// The ticket is for another kind of group.
    pub fn name_in(self, ticket: &Ticket) -> Result<&str, OpenError> {
        self.instance(ticket.name()).ok_or(OpenError::NoTicket)
    }

    /// Returns the names of a node's instances.
    ///
    /// # Errors
    /// The list can't be read, or the node has stopped.
    pub async fn list(self, node: &Node) -> Result<Vec<String>, OpenError> {
        let groups = super::list(node).await?;
        Ok(groups.iter().filter_map(|group| self.instance(group)).map(str::to_owned).collect())
    }

    /// Returns the other nodes that are in an unrelated instance of this name; see
    /// [`name_conflicts`](super::name_conflicts).
    ///
    /// # Errors
    /// The name is invalid, or the node has stopped.
    pub async fn name_conflicts(
        self,
        node: &Node,
        name: &str,
    ) -> Result<Vec<PublicKey>, OpenError> {
        super::name_conflicts(node, &self.group(name)?).await
    }

    /// Deletes a node's copy of an instance's main group; see [`forget`](super::forget).
    ///
    /// # Errors
    /// The node is in no such group, or has stopped.
    pub async fn forget(self, node: &Node, name: &str) -> Result<(), OpenError> {
        super::forget(node, &self.group(name)?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAPS: Namespace = Namespace::new("map");

    #[test]
    fn names_are_validated() {
        assert_eq!(MAPS.group("a.B_9-").unwrap(), "map/a.B_9-");
        assert!(MAPS.group(&"x".repeat(MAX_NAME)).is_ok());
        for name in ["", "a/b", "a b", "ä", &"x".repeat(MAX_NAME + 1)] {
            assert!(matches!(MAPS.group(name), Err(OpenError::Name { .. })), "{name}");
        }
    }

    #[test]
    fn a_group_below_an_instance_belongs_to_it() {
        assert_eq!((MAPS.instance("map/a"), MAPS.owner("map/a")), (Some("a"), Some("a")));
        assert_eq!((MAPS.instance("map/a/7"), MAPS.owner("map/a/7")), (None, Some("a")));
        assert_eq!((MAPS.owner("maps/a"), MAPS.owner("kv/a")), (None, None));
    }
}
