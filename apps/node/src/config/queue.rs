//! Section `queue`: the listeners and the gateway for the broker's task queues.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::{Loaded, SettingsError, values};

/// Section `queue`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Queue {
    /// The address of the Faktory listener.
    #[serde(deserialize_with = "values::some_word")]
    pub faktory: Option<SocketAddr>,
    /// The password for Faktory clients. It is redacted when displayed.
    #[serde(serialize_with = "values::hidden")]
    pub faktory_password: Option<String>,
    /// The address of the beanstalkd listener.
    #[serde(deserialize_with = "values::some_word")]
    pub beanstalkd: Option<SocketAddr>,
    /// Whether other machines may use these listeners without a password.
    #[serde(deserialize_with = "values::word")]
    pub trust_network: bool,
    /// Whether every node of the mesh may push tasks and work on them.
    #[serde(deserialize_with = "values::word")]
    pub gateway: bool,
}

impl Loaded {
    pub(super) fn check_queue(&self) -> Result<(), SettingsError> {
        let queue = &self.settings.queue;
        if queue.faktory_password.as_deref() == Some("") {
            return Err(self.invalid("queue.faktory_password", "the password must not be empty"));
        }
        let faktory = queue.faktory.filter(|_| queue.faktory_password.is_none());
        let unguarded = [
            ("queue.faktory", faktory, "set queue.faktory_password, or "),
            ("queue.beanstalkd", queue.beanstalkd, "set "),
        ];
        for (key, address, remedy) in unguarded {
            if let Some(address) =
                address.filter(|it| !queue.trust_network && !it.ip().is_loopback())
            {
                let why = format!(
                    "{address} is reachable from other machines, and anyone who connects can read \
                     and delete all tasks: listen on 127.0.0.1, or {remedy}queue.trust_network = \
                     true"
                );
                return Err(self.invalid(key, why));
            }
        }
        Ok(())
    }
}
