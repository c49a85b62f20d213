//! Sections `bandwidth` and `relay`: how much the node sends and receives, and carries for others.

use std::{num::NonZeroU64, time::Duration};

use aether_mesh::{Config, Preset};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{Key, Section, SettingsError, Sources, key, values};
use crate::typed;

/// The lowest cap in bytes per second. Below it, a node would hardly stay in its mesh.
const MIN_RATE: u64 = 16_000;

/// Section `bandwidth`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Bandwidth {
    upload: Option<Rate>,
    download: Option<Rate>,
}

impl Bandwidth {
    pub fn apply_to(self, config: &mut Config) {
        config.max_upload = self.upload.map(|rate| rate.0);
        config.max_download = self.download.map(|rate| rate.0);
    }
}

impl Section for Bandwidth {
    const NAME: &str = "bandwidth";
    const KEYS: &[Key] = &[
        key(
            "bandwidth.upload",
            "Maximum rate at which the node sends to other nodes, such as 8Mbit/s or 1MB/s. \
             Default: no limit.",
            "\"8Mbit/s\"",
        ),
        key(
            "bandwidth.download",
            "Maximum rate at which the node receives from other nodes. Default: no limit.",
            "\"40Mbit/s\"",
        ),
    ];
}

/// Bytes per second.
#[derive(Clone, Copy, Debug)]
struct Rate(NonZeroU64);

/// Parses a rate. The unit must say whether bits or bytes are meant, which `mb/s` doesn't.
fn parse_rate(text: &str) -> Result<Rate, String> {
    let amount = typed::trim(text).trim_end_matches("/s");
    let without = |units: &[&str]| units.iter().find_map(|unit| amount.strip_suffix(unit));
    let parse = |size: &str| typed::size(size).ok().filter(|_| !size.ends_with(['b', 'B']));
    let bits = without(&["bit", "bits", "Bit", "bps"]).and_then(parse);
    let bytes = bits.map(|bits| bits / 8).or_else(|| without(&["B", "Bps"]).and_then(parse));
    let bytes = bytes.ok_or_else(|| {
        format!("invalid rate {text:?}: expected bits or bytes a second, such as 8Mbit/s or 1MB/s")
    })?;
    NonZeroU64::new(bytes).filter(|_| bytes >= MIN_RATE).map(Rate).ok_or_else(|| {
        format!("rate {text:?} is too low: give at least 128kbit/s, or no value for no limit")
    })
}

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let given = serde_json::Value::deserialize(deserializer)?;
        parse_rate(given.as_str().unwrap_or(&given.to_string())).map_err(D::Error::custom)
    }
}

impl Serialize for Rate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}B/s", self.0))
    }
}

/// Section `relay`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Relay {
    #[serde(deserialize_with = "values::word")]
    any_mesh: bool,
    #[serde(deserialize_with = "values::some_word")]
    max_reservations: Option<usize>,
    #[serde(deserialize_with = "values::some_word")]
    max_circuits: Option<usize>,
    #[serde(deserialize_with = "values::some_size")]
    circuit_bytes: Option<u64>,
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    circuit_time: Option<Duration>,
}

impl Relay {
    pub fn apply_to(self, config: &mut Config) {
        config.roles.relay |= self.any_mesh;
        let relay = &mut config.relay;
        relay.any_mesh = self.any_mesh;
        relay.max_reservations = self.max_reservations.unwrap_or(relay.max_reservations);
        relay.max_circuits = self.max_circuits.unwrap_or(relay.max_circuits);
        relay.circuit_bytes = self.circuit_bytes.unwrap_or(relay.circuit_bytes);
        relay.circuit_time = self.circuit_time.unwrap_or(relay.circuit_time);
    }
}

impl Section for Relay {
    const NAME: &str = "relay";
    const KEYS: &[Key] = &[
        key(
            "relay.any_mesh",
            "Relay for the nodes of any mesh, which get up to half of network.max_connections. \
             Implies roles.relay. Not for a node of a closed mesh.",
            "false",
        ),
        key("relay.max_reservations", "Maximum nodes reachable through this relay.", "128"),
        key("relay.max_circuits", "Maximum connections that are relayed at a time.", "1024"),
        key(
            "relay.circuit_bytes",
            "Bytes after which a relayed connection is closed, at least 16MiB. Its ends then make \
             another.",
            "\"1GiB\"",
        ),
        key(
            "relay.circuit_time",
            "Time after which a relayed connection is closed, from 2m to 30d.",
            "\"1h\"",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        let mut config = Config::new(Preset::Local);
        self.apply_to(&mut config);
        config.check().map_err(|error| {
            let (key, message) = error.split_once(": ").unwrap_or((Self::NAME, &error));
            sources.invalid(key, message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_read_only_if_its_unit_is_clear() {
        let bits = ["8Mbit/s", "8 Mbit/s", "8mbit", "8 Mbps", "8000kbit/s", "0.008Gbit/s"];
        for text in bits.into_iter().chain(["1MB/s", " 1 MB/s ", "1MB", "1MBps", "1000000B/s"]) {
            assert_eq!(parse_rate(text).unwrap().0.get(), 1_000_000, "{text}");
        }
        assert_eq!(parse_rate("1MiB/s").unwrap().0.get(), 1 << 20);
        for text in ["", "1000000", "8M", "8mb/s", "8Mb/s", "1,5MB/s", "1MB/h", "-1MB/s", "0MB/s"] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }
}
