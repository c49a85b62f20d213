//! The last hour: a ring with one value of each chart for each sample.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_mesh::access::wall_now;
use aether_node_api::metrics::{MetricsHistory, MetricsSeries};
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};

use super::{
    list::{CHARTS, Chart, Read},
    scrape::Scraper,
    text::{self, Sample},
};

const INTERVAL: Duration = Duration::from_secs(10);
const MAX_POINTS: usize = 360;

/// Adds a sample to the history at each interval, until `stop` completes.
pub(super) async fn sample(
    scraper: Arc<Scraper>,
    history: watch::Sender<History>,
    stop: impl Future<Output = ()>,
) {
    let sampling = async {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let started = ticks.tick().await;
        while let Ok(text) = scraper.scrape().await {
            let uptime = started.elapsed();
            history.send_modify(|history| history.push(wall_now().as_secs(), uptime, &text));
            ticks.tick().await;
        }
    };
    tokio::select! {
        () = sampling => {}
        () = stop => {}
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    points: VecDeque<Point>,
    /// The uptime at the last sample and each chart's totals then, from which rates are derived.
    last: Option<(Duration, Vec<Option<Totals>>)>,
}

#[derive(Debug)]
struct Point {
    /// Seconds since 1970.
    time: u64,
    /// One for each chart.
    values: Vec<Option<f64>>,
}

/// A chart's metric over all its series, and the same for the metrics that it is divided by.
#[derive(Clone, Copy, Debug)]
struct Totals {
    own: f64,
    per: f64,
}

impl Totals {
    /// Returns `None` if the node has no series of the metric.
    fn of(chart: &Chart, samples: &[Sample<'_>]) -> Option<Self> {
        let mut series = samples.iter().filter(|sample| sample.name == chart.metric).peekable();
        series.peek()?;
        let is_chosen = |sample: &&Sample<'_>| match &chart.only {
            Some([label, prefix]) => sample.label(label).is_some_and(|own| own.starts_with(prefix)),
            None => true,
        };
        let combine = if chart.read == Read::Max { f64::max } else { |sum, value| sum + value };
        let own = series.filter(is_chosen).map(|sample| sample.value).fold(0.0, combine);
        let per = samples.iter().filter(|sample| chart.per.iter().any(|per| per == sample.name));
        Some(Self { own, per: per.map(|sample| sample.value).sum() })
    }

    /// Returns `None` if there was nothing to divide by, or if the sum fell because a series ended.
    fn rate(self, before: Self, chart: &Chart, elapsed: Duration) -> Option<f64> {
        let growth = self.own - before.own;
        let per = if chart.per.is_empty() { elapsed.as_secs_f64() } else { self.per - before.per };
        (growth >= 0.0 && per > 0.0).then(|| growth / per)
    }
}

impl History {
    /// Adds a scrape. Rates go by `uptime`, so that setting the clock doesn't distort them.
    fn push(&mut self, time: u64, uptime: Duration, scrape: &str) {
        let names = CHARTS.iter().flat_map(|chart| chart.per.iter().chain([&chart.metric]));
        let names: BTreeSet<_> = names.map(String::as_str).collect();
        let samples: Vec<_> = text::samples(scrape, |name| names.contains(name)).collect();
        let totals: Vec<_> = CHARTS.iter().map(|chart| Totals::of(chart, &samples)).collect();
        let value = |(index, chart): (usize, &Chart)| {
            let now = totals[index]?;
            if chart.read != Read::Rate {
                return Some(now.own);
            }
            let (then, before) = self.last.as_ref()?;
            now.rate(before[index]?, chart, uptime.saturating_sub(*then))
        };
        let values = CHARTS.iter().enumerate().map(value).collect();
        self.last = Some((uptime, totals));
        // Times must ascend, even if the clock was set back.
        self.points.retain(|point| point.time < time);
        if self.points.len() == MAX_POINTS {
            self.points.pop_front();
        }
        self.points.push_back(Point { time, values });
    }

    /// Returns the points after a time.
    pub(super) fn since(&self, time: u64) -> MetricsHistory {
        let points = || self.points.iter().filter(|point| point.time > time);
        let series = |(index, chart): (usize, &Chart)| MetricsSeries {
            name: chart.name.clone(),
            title: chart.title.clone(),
            unit: chart.unit.clone(),
            page: chart.page.clone(),
            values: points().map(|point| point.values[index]).collect(),
        };
        MetricsHistory {
            interval_seconds: INTERVAL.as_secs(),
            times: points().map(|point| point.time).collect(),
            series: CHARTS.iter().enumerate().map(series).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a chart's values after these scrapes, which are ten seconds apart.
    fn values(chart: &str, scrapes: &[String]) -> Vec<Option<f64>> {
        let mut history = History::default();
        for (step, scrape) in (1..).zip(scrapes) {
            history.push(u64::from(step), step * INTERVAL, scrape);
        }
        history.since(0).series.into_iter().find(|series| series.name == chart).unwrap().values
    }

    #[test]
    fn a_rate_has_a_gap_where_its_counter_fell() {
        let scrapes = [100, 150, 20, 20].map(|n| format!("aether_queue_completed_total {n}"));
        assert_eq!(values("tasks_completed", &scrapes), [None, Some(5.0), None, Some(0.0)]);
        assert_eq!(values("tasks_ready", &scrapes), [None; 4]);
    }

    #[test]
    fn a_ratio_has_a_gap_while_nothing_happens() {
        let scrapes = [[0, 0], [3, 1], [3, 1]].map(|[hits, misses]| {
            format!("aether_cdn_hits_total {hits}\naether_cdn_misses_total {misses}")
        });
        assert_eq!(values("site_hit_ratio", &scrapes), [None, Some(0.75), None]);
    }

    #[test]
    fn series_are_chosen_and_combined() {
        let scrape = ["aether_queue_tasks{queue=\"a\",state=\"ready\"} 2\n\
                       aether_queue_tasks{queue=\"b\",state=\"ready\"} 3\n\
                       aether_queue_tasks{queue=\"b\",state=\"dead\"} 9\n\
                       aether_raft_follower_lag_entries{group=\"kv/a\"} 7\n\
                       aether_raft_follower_lag_entries{group=\"kv/b\"} 4\n"
            .to_owned()];
        assert_eq!(values("tasks_ready", &scrape), [Some(5.0)]);
        assert_eq!(values("store_lag", &scrape), [Some(7.0)]);
    }

    #[test]
    fn the_ring_is_bounded_and_its_times_ascend() {
        let mut history = History::default();
        (1..=400).for_each(|time| history.push(time, Duration::ZERO, ""));
        assert_eq!(history.since(0).times, Vec::from_iter(41..=400));
        history.push(390, Duration::ZERO, "");
        let newer = history.since(388);
        assert_eq!((newer.times, newer.series[0].values.len()), (vec![389, 390], 2));
    }
}
