//! The files that are made from the list of metrics. `UPDATE_GOLDEN=1` rewrites them.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::{Value, json};

use super::list::{Alert, LIST, Panel};

const MADE: &str = "Made by `UPDATE_GOLDEN=1 cargo test -p aether-node metrics::generated`";

const PAGES: [&str; 9] =
    ["nodes", "topics", "services", "spaces", "groups", "stores", "queues", "jobs", "sites"];

/// The size of a panel, on Grafana's grid of 24 columns.
const PANEL_SIZE: usize = 8;
const PANELS_PER_LINE: usize = 3;

/// Compares a file with its expected text, given the text that it has now.
fn assert_made(name: &str, make: impl FnOnce(&str) -> String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(name);
    let old = fs::read_to_string(&path).unwrap_or_default();
    let new = make(&old);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return fs::write(&path, new).expect("the file is writable");
    }
    let diff = similar::TextDiff::from_lines(&old, &new).unified_diff().to_string();
    assert!(diff.is_empty(), "{diff}\n{name} differs from the list: run with UPDATE_GOLDEN=1");
}

/// Returns a text as a YAML string.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[test]
fn the_alert_rules_are_those_of_the_list() {
    let mut text = format!("# {MADE}.\ngroups:\n  - name: aether\n    rules:\n");
    for Alert { name, expr, after, severity, summary, remedy, .. } in &LIST.alerts {
        let [expr, summary, remedy] = [expr, summary, remedy].map(|text| quoted(text));
        let lines = [
            format!("- alert: {name}"),
            format!("  expr: {expr}"),
            format!("  for: {after}"),
            format!("  labels:\n          severity: {severity}"),
            "  annotations:".to_owned(),
            format!("    summary: {summary}"),
            format!("    description: {remedy}"),
        ];
        text.extend(lines.map(|line| format!("      {line}\n")));
    }
    assert_made("deploy/monitoring/alerts.yml", |_| text);
}

/// Returns a test for promtool, which expects this many alerts of a name after 30 minutes.
fn rule_test(alert: &str, series: &BTreeMap<String, String>, count: u8) -> String {
    let mut text =
        format!("  - name: {alert} fires {count}\n    interval: 1m\n    input_series:\n");
    for (series, values) in series {
        text += &format!("      - {{ series: {}, values: '{values}' }}\n", quoted(series));
    }
    let firing = format!("ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}}");
    let lines = [
        "promql_expr_test:".to_owned(),
        format!("  - expr: count({firing}) or vector(0)"),
        "    eval_time: 30m".to_owned(),
        format!("    exp_samples: [{{ labels: '{{}}', value: {count} }}]"),
    ];
    text.extend(lines.map(|line| format!("    {line}\n")));
    text
}

#[test]
fn each_alert_has_its_two_tests() {
    let rules = "../../../../deploy/monitoring/alerts.yml";
    let mut text = format!("# {MADE}.\nrule_files: [{rules}]\ntests:\n");
    for alert in &LIST.alerts {
        text += &rule_test(&alert.name, &alert.fires, 1);
        text += &rule_test(&alert.name, &alert.quiet, 0);
    }
    assert_made("apps/node/tests/monitoring/alerts.test.yml", |_| text);
}

fn grafana_panel(panel: &Panel, column: usize, y: usize) -> Value {
    let unit = match panel.unit.as_str() {
        "bytes" => "bytes",
        "bytes/s" => "binBps",
        "/s" => "cps",
        "seconds" => "s",
        "ratio" => "percentunit",
        "count" => "short",
        other => panic!("unknown unit {other}"),
    };
    json!({
        "type": "timeseries",
        "title": panel.title,
        "datasource": { "type": "prometheus", "uid": "${datasource}" },
        "gridPos": { "x": column * PANEL_SIZE, "y": y, "w": PANEL_SIZE, "h": PANEL_SIZE },
        "fieldConfig": { "defaults": { "unit": unit, "min": 0 }, "overrides": [] },
        "targets": [{ "refId": "A", "expr": panel.expr, "legendFormat": panel.legend }],
    })
}

/// Returns a row for each page, followed by its panels.
fn grafana_panels() -> Vec<Value> {
    let all = LIST.panels();
    assert!(all.iter().all(|panel| PAGES.contains(&panel.page.as_str())), "unknown page");
    let mut panels = Vec::new();
    let mut y = 0;
    for page in PAGES {
        let title = page[..1].to_uppercase() + &page[1..];
        let place = json!({ "x": 0, "y": y, "w": 24, "h": 1 });
        panels.push(json!({ "type": "row", "title": title, "gridPos": place, "collapsed": false }));
        y += 1;
        let own: Vec<_> = all.iter().filter(|panel| panel.page == page).collect();
        for line in own.chunks(PANELS_PER_LINE) {
            panels.extend(line.iter().enumerate().map(|(at, panel)| grafana_panel(panel, at, y)));
            y += PANEL_SIZE;
        }
    }
    for (id, panel) in (1..).zip(&mut panels) {
        panel["id"] = json!(id);
    }
    panels
}

#[test]
fn the_grafana_dashboard_is_that_of_the_list() {
    let datasource = json!({
        "name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus",
    });
    let instance = json!({
        "name": "instance",
        "label": "Node",
        "type": "query",
        "datasource": { "type": "prometheus", "uid": "${datasource}" },
        "query": "label_values(aether_mesh_build_info, instance)",
        "refresh": 2,
        "multi": true,
        "includeAll": true,
        "current": { "text": "All", "value": "$__all" },
    });
    let mut dashboard = json!({
        "uid": "aether",
        "title": "Aether",
        "description": format!("{MADE}."),
        "schemaVersion": 39,
        "graphTooltip": 1,
        "refresh": "30s",
        "time": { "from": "now-1h", "to": "now" },
        "templating": { "list": [datasource, instance] },
        "panels": grafana_panels(),
    });
    dashboard.sort_all_objects();
    assert_made("deploy/monitoring/grafana.json", |_| format!("{dashboard:#}\n"));
}

/// Replaces each `{{ $labels.name }}` by `NAME`.
fn without_templates(text: &str) -> String {
    let replace = |part: &str| match part.split_once(" }}") {
        Some((label, rest)) => label.to_uppercase() + rest,
        None => part.to_owned(),
    };
    text.split("{{ $labels.").map(replace).collect()
}

#[test]
fn the_manual_has_the_tables_of_the_list() {
    let marker = format!("<!-- {MADE}, from here on. -->\n");
    let mut text =
        "\n## Alerts\n\n| alert | after | means | remedy |\n|---|---|---|---|\n".to_owned();
    for Alert { name, after, severity, summary, remedy, .. } in &LIST.alerts {
        let [summary, remedy] = [summary, remedy].map(|text| without_templates(text));
        text += &format!("| `{name}`, {severity} | {after} | {summary} | {remedy} |\n");
    }
    text += "\n## All metrics\n";
    for section in &LIST.sections {
        text += &format!("\n### {}\n\n", section.title);
        text += "| name | type | labels | meaning |\n|---|---|---|---|\n";
        for family in &section.families {
            let labels = family.labels.join(", ");
            text +=
                &format!("| `{}` | {} | {labels} | {} |\n", family.name, family.kind, family.help);
        }
    }
    assert_made("docs/reference/metrics.md", |old| {
        let written = old.split(&marker).next().unwrap_or_default();
        format!("{written}{marker}{text}")
    });
}
