//! The list of metrics with its alerts and panels, as read from `operations/src/metrics/list`.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;

const FILES: [&str; 4] = [
    include_str!("../../../operations/src/metrics/list/families.toml"),
    include_str!("../../../operations/src/metrics/list/charts.toml"),
    include_str!("../../../operations/src/metrics/list/panels.toml"),
    include_str!("../../../operations/src/metrics/list/alerts.toml"),
];

pub(super) static LIST: LazyLock<List> =
    LazyLock::new(|| toml::from_str(&FILES.concat()).expect("the list is valid"));

#[derive(Deserialize)]
pub(super) struct List {
    #[serde(rename = "section")]
    pub(super) sections: Vec<Section>,
    #[serde(rename = "chart")]
    pub(super) charts: Vec<Chart>,
    #[serde(rename = "panel")]
    panels: Vec<Panel>,
    #[serde(rename = "alert")]
    pub(super) alerts: Vec<Alert>,
}

#[derive(Deserialize)]
pub(super) struct Section {
    pub(super) title: String,
    pub(super) families: Vec<Family>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Family {
    pub(super) name: String,
    pub(super) kind: String,
    #[serde(default)]
    pub(super) labels: Vec<String>,
    pub(super) help: String,
}

#[derive(Deserialize)]
pub(super) struct Chart {
    pub(super) name: String,
    title: String,
    unit: String,
    page: String,
    read: String,
    metric: String,
    only: Option<[String; 2]>,
    #[serde(default)]
    per: Vec<String>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Panel {
    pub(super) title: String,
    pub(super) unit: String,
    pub(super) page: String,
    pub(super) expr: String,
    pub(super) legend: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Alert {
    pub(super) name: String,
    pub(super) expr: String,
    #[serde(rename = "for")]
    pub(super) after: String,
    pub(super) severity: String,
    pub(super) summary: String,
    pub(super) remedy: String,
    pub(super) fires: BTreeMap<String, String>,
    pub(super) quiet: BTreeMap<String, String>,
}

impl List {
    pub(super) fn families(&self) -> impl Iterator<Item = &Family> {
        self.sections.iter().flat_map(|section| &section.families)
    }

    /// Returns the family that has samples of this name.
    pub(super) fn family_of(&self, sample: &str) -> Option<&Family> {
        self.families().find(|family| match sample.strip_prefix(&family.name) {
            Some("_bucket" | "_sum" | "_count") => family.kind == "histogram",
            Some("") => family.kind != "histogram",
            _ => false,
        })
    }

    /// Returns all panels of the Grafana dashboard.
    pub(super) fn panels(&self) -> Vec<Panel> {
        self.panels.iter().cloned().chain(self.charts.iter().map(Chart::panel)).collect()
    }
}

impl Chart {
    /// Says in PromQL what the node computes for its last hour.
    fn panel(&self) -> Panel {
        let read = |metric: &str, only: &str| {
            let series = format!("{metric}{{{only}instance=~\"$instance\"}}");
            match self.read.as_str() {
                "rate" => format!("sum by (instance) (rate({series}[$__rate_interval]))"),
                combine => format!("{combine} by (instance) ({series})"),
            }
        };
        let only = self.only.as_ref().map(|[label, prefix]| format!("{label}=~\"{prefix}.*\","));
        let mut expr = read(&self.metric, &only.unwrap_or_default());
        if !self.per.is_empty() {
            let per: Vec<_> = self.per.iter().map(|metric| read(metric, "")).collect();
            expr += &format!(" / ({})", per.join(" + "));
        }
        Panel {
            title: self.title.clone(),
            unit: self.unit.clone(),
            page: self.page.clone(),
            expr,
            legend: "{{instance}}".to_owned(),
        }
    }
}

/// Returns the names that follow `before` in a text.
fn names_after<'a>(text: &'a str, before: &str) -> Vec<&'a str> {
    let name = |rest: &'a str| rest.split(is_not_of_name).next();
    text.split(before).skip(1).filter_map(name).collect()
}

fn is_not_of_name(letter: char) -> bool {
    !letter.is_ascii_alphanumeric() && letter != '_'
}

/// Returns the metrics in a query that aren't listed, and the labels in it or in `shown` that none
/// of its metrics has.
fn unknown<'a>(expr: &'a str, shown: Vec<&'a str>) -> Vec<&'a str> {
    let is_metric =
        |word: &&str| ["aether_", "process_", "libp2p_"].iter().any(|own| word.starts_with(own));
    let metrics = || expr.split(is_not_of_name).filter(is_metric);
    let is_known = |label: &str| {
        let mut families = metrics().filter_map(|metric| LIST.family_of(metric));
        ["instance", "job"].contains(&label)
            || families.any(|family| family.labels.iter().any(|own| own == label))
    };
    let matchers = expr.split('{').skip(1).filter_map(|rest| rest.split('}').next());
    let matched =
        matchers.flat_map(|all| all.split(',')).flat_map(|one| one.split(['=', '!']).next());
    let labels = matched.chain(shown).filter(|label| !is_known(label));
    metrics().filter(|metric| LIST.family_of(metric).is_none()).chain(labels).collect()
}

#[test]
fn alerts_and_panels_use_only_listed_metrics_and_labels() {
    for alert in &LIST.alerts {
        let shown = [&alert.summary, &alert.remedy].map(|text| names_after(text, "$labels."));
        assert_eq!(unknown(&alert.expr, shown.concat()), [""; 0], "{}", alert.name);
    }
    for panel in LIST.panels() {
        let shown = names_after(&panel.legend, "{{");
        assert_eq!(unknown(&panel.expr, shown), [""; 0], "{}", panel.title);
    }
}

#[test]
fn an_unknown_metric_or_label_is_found() {
    let expr = "aether_mesh_pears / aether_raft_sync_seconds + aether_raft_term{grup!=\"a\"}";
    let found = unknown(expr, vec!["group", "queue"]);
    assert_eq!(found, ["aether_mesh_pears", "aether_raft_sync_seconds", "grup", "queue"]);
}
