//! Counts and durations of requests, by a label whose values are bounded in number.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use prometheus_client::{
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::{Registry, Unit},
};

/// The number of a label's values that get series of their own.
const MAX_VALUES: usize = 64;
/// The label's value for all others.
const OTHER: &str = "other";
const SECONDS: [f64; 11] = [1e-4, 3e-4, 1e-3, 3e-3, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];

type Labels = Vec<(&'static str, String)>;

/// The counter `NAMEs_total{LABEL, outcome}` and the histogram `NAME_seconds{LABEL}`.
///
/// The first 64 values of the label get series of their own. Later ones count as `other`, so that
/// whoever chooses the values can't grow the metrics.
#[derive(Debug)]
pub struct RequestMetrics {
    label: &'static str,
    outcomes: &'static [&'static str],
    counts: Family<Labels, Counter>,
    seconds: Family<Labels, Histogram, fn() -> Histogram>,
    known: RwLock<BTreeMap<String, Arc<RequestSeries>>>,
}

/// The series of one value of a [`RequestMetrics`] label.
#[derive(Debug)]
pub struct RequestSeries {
    counts: Vec<(&'static str, Counter)>,
    seconds: Histogram,
}

impl RequestMetrics {
    /// Registers both families. `name` is singular, such as `shop_order`, and `what` begins their
    /// help texts, such as `Orders placed`.
    pub fn register(
        registry: &mut Registry,
        name: &str,
        what: &str,
        label: &'static str,
        outcomes: &'static [&'static str],
    ) -> Self {
        let counts = Family::default();
        let seconds = Family::new_with_constructor((|| Histogram::new(SECONDS)) as fn() -> _);
        let help = format!("{what}, by {label} and outcome");
        registry.register(format!("{name}s"), help, counts.clone());
        let help = format!("{what}: duration, by {label}");
        registry.register_with_unit(name, help, Unit::Seconds, seconds.clone());
        let metrics = Self { label, outcomes, counts, seconds, known: RwLock::default() };
        metrics.series(OTHER);
        metrics
    }

    /// Returns the series of a value, and creates them at 0 if there is room.
    pub fn series(&self, value: &str) -> Arc<RequestSeries> {
        if let Some(series) = self.known.read().unwrap_or_else(PoisonError::into_inner).get(value) {
            return Arc::clone(series);
        }
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        let value = if known.len() > MAX_VALUES { OTHER } else { value };
        Arc::clone(known.entry(value.to_owned()).or_insert_with(|| Arc::new(self.create(value))))
    }

    /// Returns the series of a value if it has any, and else those of `other`.
    pub fn existing(&self, value: &str) -> Arc<RequestSeries> {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(known.get(value).unwrap_or_else(|| &known[OTHER]))
    }

    fn create(&self, value: &str) -> RequestSeries {
        // The encoder doesn't escape labels.
        let is_special = |letter: char| letter.is_control() || matches!(letter, '"' | '\\');
        let own = (self.label, value.replace(is_special, "_"));
        let count = |outcome: &&'static str| {
            let labels = vec![own.clone(), ("outcome", (*outcome).to_owned())];
            (*outcome, self.counts.get_or_create(&labels).clone())
        };
        let counts = self.outcomes.iter().map(count).collect();
        RequestSeries { counts, seconds: self.seconds.get_or_create(&vec![own]).clone() }
    }
}

impl RequestSeries {
    /// Records a request with one of the registered outcomes.
    pub fn record(&self, outcome: &str, duration: Duration) {
        if let Some((_, count)) = self.counts.iter().find(|(name, _)| *name == outcome) {
            count.inc();
        }
        self.seconds.observe(duration.as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::MetricsRegistry;

    #[test]
    fn label_values_are_bounded_and_cannot_break_the_format() {
        let registry = MetricsRegistry::new(Registry::default());
        let metrics =
            RequestMetrics::register(&mut registry.lock(), "order", "Orders", "shop", &["ok"]);
        metrics.existing("unknown").record("ok", Duration::ZERO);
        metrics.series("a\"}\n\\").record("ok", Duration::from_secs(2));
        for shop in 0..MAX_VALUES + 9 {
            metrics.series(&shop.to_string()).record("ok", Duration::ZERO);
        }
        let text = registry.encode();
        let counts = text.lines().filter(|line| line.starts_with("orders_total{"));
        assert_eq!(counts.count(), MAX_VALUES + 1);
        assert!(text.contains("orders_total{shop=\"other\",outcome=\"ok\"} 11\n"), "{text}");
        assert!(text.contains("order_seconds_sum{shop=\"a_}__\"} 2.0\n"), "{text}");
    }
}
