//! Section `queue`: the listeners and the gateway for the broker's task queues.

pub mod nats;

use std::net::SocketAddr;

use aether_node_frame::settings::{Key, Section, SettingsError, Sources, key, values};
use serde::{Deserialize, Serialize};

/// Section `queue`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Queue {
    /// The address of the Faktory listener.
    #[serde(deserialize_with = "values::some_socket")]
    pub faktory: Option<SocketAddr>,
    /// The password for Faktory clients. It is redacted when displayed.
    #[serde(serialize_with = "values::hidden")]
    pub faktory_password: Option<String>,
    /// The address of the beanstalkd listener.
    #[serde(deserialize_with = "values::some_socket")]
    pub beanstalkd: Option<SocketAddr>,
    /// Whether other accounts and machines may use these listeners without a password.
    #[serde(deserialize_with = "values::word")]
    pub trust_network: bool,
    /// Whether every node of the mesh may push tasks and work on them.
    #[serde(deserialize_with = "values::word")]
    pub gateway: bool,
}

impl Section for Queue {
    const NAME: &str = "queue";
    const KEYS: &[Key] = &[
        key(
            "queue.faktory",
            "Address of the Faktory listener. Default: none.",
            "\"127.0.0.1:7419\"",
        ),
        key(
            "queue.faktory_password",
            "Password that Faktory clients must present. Default: none.",
            "\"long-and-random\"",
        ),
        key(
            "queue.beanstalkd",
            "Address of the beanstalkd listener. Default: none.",
            "\"127.0.0.1:11300\"",
        ),
        key(
            "queue.trust_network",
            "Let other accounts and machines use the Faktory and beanstalkd listeners without a \
             password. They can then delete all tasks.",
            "false",
        ),
        key(
            "queue.gateway",
            "Let any mesh node with write access push and process tasks without joining the \
             broker.",
            "false",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        if self.faktory_password.as_deref() == Some("") {
            return Err(sources.invalid("queue.faktory_password", "the password must not be empty"));
        }
        let faktory = self.faktory.filter(|_| self.faktory_password.is_none());
        let unguarded = [
            ("queue.faktory", faktory, "set queue.faktory_password, or "),
            ("queue.beanstalkd", self.beanstalkd, "set "),
        ];
        for (key, address, remedy) in unguarded {
            if let Some(address) =
                address.filter(|address| !self.trust_network && !address.ip().is_loopback())
            {
                let why = format!(
                    "{address} is reachable from other machines, and anyone who connects can read \
                     and delete all tasks: listen on 127.0.0.1, or {remedy}queue.trust_network = \
                     true"
                );
                return Err(sources.invalid(key, why));
            }
        }
        Ok(())
    }
}
