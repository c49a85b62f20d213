//! Fuzzing of the events that a pipeline reads.

use std::time::Duration;

use serde::de::IgnoredAny;

use super::{
    events::Rules,
    records::{Entry, Record},
    source::{Line, SourceMessage, lines},
};
use crate::{
    ids::{encode, round_trip},
    pipelines::pipeline::{Pipeline, Window},
    program::{Fold, Function, Map},
};

pub(crate) fn journal(data: &[u8]) {
    round_trip::<Record>(data);
    round_trip::<Entry>(data);
}

/// Folds a message's events, as JSON and as a map's lines. Each result must be JSON.
pub fn event(data: &[u8]) {
    let mut json = Pipeline::new("fuzz", "events");
    json.window = Some(Window::Session(Duration::from_secs(10)));
    json.folds = Fold::ALL.into();
    let mut tabbed = json.clone();
    tabbed.map = Some(Map::Function(Function::new("map", 1)));
    json.conditions = vec!["v!=0".parse().expect("the condition is valid")];
    json.time = Some("t".into());
    json.by = vec!["k.id".into()];
    json.values = vec!["v".into()];

    let subject = "events".to_owned();
    let mut message =
        SourceMessage { sequence: 1, time: 1_800_000_000_000, subject, payload: data.to_vec() };
    message.normalize();
    for pipeline in [json, tabbed] {
        let rules = Rules::new(&pipeline).expect("the pipeline is valid");
        let mut step = Entry::default();
        rules.fold(lines(&message.payload).map(|text| Line { text, message: &message }), &mut step);
        round_trip::<Entry>(&encode(&step)).expect("a step can be read from the journal");
        for (key, spans) in &step.spans {
            for span in spans {
                serde_json::from_slice::<IgnoredAny>(&rules.result(key, span)).expect("it is JSON");
            }
        }
    }
}
