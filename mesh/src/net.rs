//! The libp2p swarm: transports, behaviours, and the driver that routes events to the features.

pub(crate) mod behaviour;
mod channels;
mod gossipsub;
mod members_only;
mod pings;
mod relay_server;
mod task;
pub(crate) mod transport;

pub use self::task::{CircuitLimits, Connection, Direction, Missing, NetworkStatus, WrongClock};
pub(crate) use self::{
    channels::{AccessHooks, EventSenders},
    task::{Network, Parts, Query},
};
