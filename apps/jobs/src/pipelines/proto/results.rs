//! Closing windows, and writing their results.
//!
//! A result has the shortest spelling of its key among its events. Ties in a top list are decided
//! by the key.

use std::{cmp::Reverse, fmt::Write as _};

use aether_tables::time::Times;
use minicbor::bytes::ByteVec;

use super::{
    keys::quoted,
    span::Span,
    windows::{Shape, Windows},
};
use crate::{error::Error, fold::Fold, pipelines::pipeline::Pipeline};

#[derive(Debug)]
pub(super) struct Results {
    times: Times,
    /// The names in a result, as JSON.
    key_names: Vec<String>,
    fold_names: Vec<(String, usize, Fold)>,
    top: Option<u32>,
    ranked_by: Fold,
}

impl Results {
    pub(super) fn new(pipeline: &Pipeline) -> Result<Self, Error> {
        let folds = pipeline.fold_names().into_iter();
        Ok(Self {
            times: pipeline.times()?,
            key_names: pipeline.key_names().into_iter().map(quoted).collect(),
            fold_names: folds.map(|(name, value, fold)| (quoted(&name), value, fold)).collect(),
            top: pipeline.top,
            ranked_by: pipeline.folds.first().copied().unwrap_or(Fold::Count),
        })
    }

    /// Closes the windows that are due, until there are `enough` results.
    pub(super) fn close(
        &self,
        windows: &mut Windows,
        shape: &Shape,
        watermark: i64,
        enough: usize,
    ) -> Vec<ByteVec> {
        let mut results = Vec::new();
        while results.len() < enough
            && let Some((key, window)) = windows.close(shape, watermark)
        {
            let Some(top) = self.top else {
                results.push(self.write(&key, &window).into());
                continue;
            };
            let end = window.end;
            let mut all = vec![(key, window)];
            all.extend(std::iter::from_fn(|| windows.close(shape, end)));
            all.sort_by_cached_key(|(key, window)| {
                (Reverse(window.result(0, self.ranked_by)), window.key(key).to_owned())
            });
            all.truncate(top as usize);
            results.extend(all.iter().map(|(key, window)| ByteVec::from(self.write(key, window))));
        }
        results
    }

    /// Returns a closed window as JSON.
    pub(super) fn write(&self, key: &str, window: &Span) -> Vec<u8> {
        let [start, end] = [window.start, window.end].map(|time| self.times.show(time));
        let mut json = format!(r#"{{"start":"{start}","end":"{end}""#);
        let mut push = |name: &str, value: &dyn std::fmt::Display| {
            write!(json, ",{name}:{value}").expect("writing to a String never fails");
        };
        self.key_names.iter().zip(window.key(key).lines()).for_each(|(name, key)| push(name, &key));
        push(r#""count""#, &window.count);
        for (name, value, fold) in &self.fold_names {
            match window.result(*value, *fold) {
                Some(number) => push(name, &number),
                None => push(name, &"null"),
            }
        }
        if window.has_overflowed {
            push(r#""@error""#, &quoted("values were dropped, because their sum overflowed"));
        }
        (json + "}").into_bytes()
    }
}
