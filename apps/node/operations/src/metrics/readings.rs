//! The values that one scrape reads from the program's state.

use std::{collections::BTreeMap, fmt};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text::encode},
    metrics::MetricType,
    registry::Registry,
};

use super::list::{FAMILIES, Kind};

/// A series' labels, and its value.
type Series = (Vec<(&'static str, String)>, f64);

/// Series by the name of their family. Kinds and help texts come from the [list](FAMILIES).
#[derive(Debug, Default)]
pub(super) struct Readings(BTreeMap<&'static str, Vec<Series>>);

/// A value that a metric can have.
pub(super) trait Number {
    fn to_f64(self) -> f64;
}

impl Number for f64 {
    fn to_f64(self) -> f64 {
        self
    }
}

impl Number for u64 {
    fn to_f64(self) -> f64 {
        self as f64
    }
}

impl Number for usize {
    fn to_f64(self) -> f64 {
        self as f64
    }
}

impl Number for bool {
    fn to_f64(self) -> f64 {
        self.into()
    }
}

impl Readings {
    /// Adds the only series of a family.
    pub(super) fn set(&mut self, family: &'static str, value: impl Number) {
        self.add(family, &[], value);
    }

    pub(super) fn add(
        &mut self,
        family: &'static str,
        labels: &[(&'static str, &str)],
        value: impl Number,
    ) {
        debug_assert!(FAMILIES.iter().any(|known| known.name == family), "{family} isn't listed");
        let labels = labels.iter().map(|(name, text)| (*name, (*text).to_owned())).collect();
        self.0.entry(family).or_default().push((labels, value.to_f64()));
    }

    /// Returns the readings in the OpenMetrics text format, with its last line.
    pub(super) fn into_text(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to memory does not fail");
        text
    }
}

impl Collector for Readings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for family in FAMILIES.iter() {
            let Some(all) = self.0.get(family.name.as_str()) else { continue };
            let is_counter = family.kind == Kind::Counter;
            let kind = if is_counter { MetricType::Counter } else { MetricType::Gauge };
            let name = family.name.strip_suffix("_total").unwrap_or(&family.name);
            let mut metric = encoder.encode_descriptor(name, &family.help, None, kind)?;
            let write = |series: &mut MetricEncoder<'_>, value: &f64| match is_counter {
                true => series.encode_counter::<NoLabelSet, _, u64>(value, None),
                false => series.encode_gauge(value),
            };
            for (labels, value) in all {
                match labels.is_empty() {
                    true => write(&mut metric, value)?,
                    false => write(&mut metric.encode_family(labels)?, value)?,
                }
            }
        }
        Ok(())
    }
}
