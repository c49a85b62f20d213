//! Fuzzing of the events that a pipeline reads.

use std::time::Duration;

use aether_tables::time::Times;
use serde::de::IgnoredAny;

use super::{
    batch::Batch,
    events::Rules,
    records::{Entry, Mark, Record},
    results::Results,
    source::{Page, SourceMessage},
    windows::Windows,
};
use crate::{
    condition::Condition,
    fold::Fold,
    ids::{encode, round_trip},
    pipelines::{EventFormat, Hints, Period, Pipeline, Window},
    program::{Function, Map},
};

pub(crate) fn journal(data: &[u8]) {
    round_trip::<Record>(data).as_ref().map(Record::is_settled);
    round_trip::<Vec<Mark>>(data);
    round_trip::<Entry>(data);
}

/// Reads a cell by a time format and by a condition, which is the first line.
fn cell(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (setting, cell) = text.split_once('\n').unwrap_or((&text, ""));
    let times = Times::new(Some(setting), Some("Pacific/Apia")).unwrap_or_default();
    let _ = [Period::Hour, Period::Week, Period::Year].map(|period| times.label(period, cell));
    let _ =
        setting.parse().map(|condition: Condition| condition.test(&times).holds(cell.as_bytes()));
}

/// Folds a message's events in each format. Each result must be JSON.
pub fn event(data: &[u8]) {
    cell(data);
    let mut json = Pipeline::new("fuzz", "events");
    json.window = Some(Window::Session(Duration::from_secs(10)));
    json.folds = Fold::ALL[..8].into();
    let mut tabbed = json.clone();
    tabbed.map = Some(Map::Function(Function::new("map", 1)));
    json.conditions = vec!["v!=0".parse().expect("the condition is valid")];
    json.time = Some("t".into());
    json.by = vec!["k.id".into()];
    json.values = vec!["v".into()];

    let csv = Some(EventFormat::Csv(Hints::NONE));
    let days = Pipeline {
        format: csv.clone(),
        window: Some(Window::Calendar(Period::Day)),
        time_zone: Some("Europe/Berlin".into()),
        ..json.clone()
    };
    let converted = |format| Pipeline { format, ..Pipeline::new("fuzz", "events") };
    for pipeline in [json, tabbed, days, converted(csv), converted(Some(EventFormat::AccessLog))] {
        fold(&pipeline, data.to_vec());
    }
}

fn fold(pipeline: &Pipeline, payload: Vec<u8>) {
    let rules = Rules::new(pipeline).expect("the pipeline is valid");
    let results = Results::new(pipeline).expect("the pipeline is valid");
    let subject = pipeline.from.clone();
    let mut message =
        SourceMessage { sequence: 0, time: 1_800_000_000_000, subject, payload, table: None };
    rules.prepare(&mut message);
    let page = Page { messages: vec![message], ..Page::default() };
    let mut step = Entry::default();
    let lines = page.cut(pipeline, 0, usize::MAX, &mut step);
    let step = Batch::new(&rules, &Windows::default(), false, step).fold(lines).step;
    round_trip::<Entry>(&encode(&step)).expect("a step can be read from the journal");
    let check = |json: &[u8]| _ = serde_json::from_slice::<IgnoredAny>(json).expect("it is JSON");
    step.passed.iter().for_each(|event| check(event));
    for (key, spans) in &step.spans {
        spans.iter().for_each(|span| check(&results.write(key, span)));
    }
}
