//! API types for people and keepers.

pub(crate) mod client;

use aether_mesh::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::spaces::SpaceParticipant;

/// The header in which a request has recovery words.
pub const WORDS_HEADER: &str = "aether-words";

/// A person, as far as the node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Person {
    /// The id, which stands for the person among the members of a space.
    #[schema(value_type = String)]
    pub id: PeerId,
    /// The name that the person chose. It isn't unique.
    pub name: String,
    /// The devices and then the keepers, by name, removed ones included.
    pub nodes: Vec<PersonNode>,
    /// The private spaces that follow the person, by name.
    pub spaces: Vec<PersonSpace>,
}

/// A person's device or keeper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PersonNode {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The name that it gave itself.
    pub name: String,
    /// Whether it stores the person's spaces without reading them.
    pub is_keeper: bool,
    /// Whether the person has removed it.
    pub is_removed: bool,
    /// Whether it is the node that answers.
    pub is_this_node: bool,
    /// Whether it is a running member of the mesh.
    pub is_online: bool,
    /// Its addresses, while it is online.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<Multiaddr>,
}

/// One of a person's spaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PersonSpace {
    /// The space's id, in hex.
    pub id: String,
    /// The space's name.
    pub name: String,
    /// Whether the person's words own the space.
    pub is_owned: bool,
}

/// Parameters for creating a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPerson {
    /// The person's name, at most 64 bytes.
    pub name: String,
    /// What the node is called in lists; by default the machine's name.
    pub device: Option<String>,
}

/// A new person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PersonCreated {
    /// The person.
    pub person: Person,
    /// The twelve recovery words. The node doesn't store them.
    pub words: String,
}

/// Parameters for a link code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLink {
    /// Whether the code is for a keeper instead of a device.
    #[serde(default)]
    pub keeper: bool,
}

/// A code that links one node to a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkCode {
    /// The code, which is a secret.
    pub code: String,
    /// How long it works.
    pub expires_in_seconds: u64,
}

/// Parameters for redeeming a link code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkRequest {
    /// The code.
    pub code: String,
    /// What the node is called in lists; by default the machine's name.
    pub name: Option<String>,
}

/// Parameters for recovering a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PersonRecovery {
    /// What the node is called in lists; by default the machine's name.
    pub name: Option<String>,
    /// Addresses of a keeper or device, unless the node is connected to its mesh.
    #[schema(value_type = Vec<String>)]
    #[serde(default)]
    pub addresses: Vec<Multiaddr>,
}

/// What a removal or a recovery did in one of the person's spaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceReport {
    /// The space's id, in hex.
    pub id: String,
    /// The space's name.
    pub name: String,
    /// What is left to do; `null` if nothing is.
    pub problem: Option<String>,
    /// The members that a removed device has let in. They stay, so the user should check them.
    pub admitted: Vec<SpaceParticipant>,
}
