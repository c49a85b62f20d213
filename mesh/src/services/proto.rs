//! Service protocols: discovery, load balancing and call transport.
//!
//! | module | responsibility |
//! |---|---|
//! | [`balancer`] | choosing a call's instance, and when to retry, hedge or give up |
//! | [`directory`] | tracking the instances of each service |
//! | [`frame`] | the wire format of a session |
//! | [`session`] | multiplexing calls on one stream, their termination, and flow control |

pub mod balancer;
pub mod directory;
pub mod frame;
pub mod session;
