//! Checking that each window of one pipeline falls into the right window of the next.
//!
//! The check is made if either pipeline has a zone or a calendar window, and no `--map` comes
//! between the two.

use super::{pipeline::Pipeline, window::Window};
use crate::error::{Error, require};

/// 1 January 2026. Windows are compared in each week of this year, to meet any change of clocks.
const SAMPLE_YEAR: i64 = 1_767_225_600_000;
const WEEK: i64 = 7 * 24 * 3_600_000;

const fn uses_calendar(pipeline: &Pipeline) -> bool {
    pipeline.time_zone.is_some() || matches!(pipeline.window, Some(Window::Calendar(_)))
}

/// Checks a pipeline that reads the writer's windows by their `start` or `end`. Sessions and
/// overlapping windows fit into no others, so they count at the edge that the reader chose.
pub(super) fn check(writer: &Pipeline, reader: &Pipeline) -> Result<(), Error> {
    // Plain lengths may be combined in any way.
    if !uses_calendar(writer) && !uses_calendar(reader) {
        return Ok(());
    }
    let window = writer.window.filter(|window| window.every() == window.length());
    let (Some(window), Some(inner), Some(outer)) = (window, writer.grid()?, reader.grid()?) else {
        return Ok(());
    };
    let name = &writer.name;
    require(reader.time.as_deref() != Some("end"), || {
        format!(
            "the end of a window of {name} is the start of the next, so it would be counted too \
             late: pass --time start"
        )
    })?;
    let mut edges = (0..53).map(|week| outer.shift(SAMPLE_YEAR + week * WEEK, week % 2));
    require(edges.all(|edge| inner.bounds(edge).0 == edge), || {
        let zone = writer.time_zone.as_deref();
        let zone =
            zone.map_or_else(|| "no --time-zone".into(), |zone| format!("--time-zone {zone}"));
        format!(
            "{name} has {window}, and these windows would cut through them: pass {zone}, and a \
             --window that holds a whole number of them, or give {name} this pipeline's zone"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_must_nest_and_be_read_by_their_start() {
        let windows = |text: &str, time: &str| {
            let mut words = text.split(' ');
            Pipeline {
                window: words.next().map(|period| Window::Calendar(period.parse().unwrap())),
                time_zone: words.next().map(String::from),
                time: Some(time.into()),
                ..Pipeline::new("test", "in")
            }
        };
        for (writer, reader, time, advice) in [
            ("day Europe/Berlin", "week Europe/Paris", "start", None),
            ("hour", "month Europe/Berlin", "start", None),
            ("day Europe/London", "week", "start", Some("--time-zone Europe/London")),
            ("hour", "day Asia/Kolkata", "start", Some("no --time-zone")),
            ("week", "month", "start", Some("a whole number")),
            ("day", "week", "end", Some("--time start")),
        ] {
            let outcome = check(&windows(writer, "at"), &windows(reader, time));
            match advice {
                Some(advice) => assert!(outcome.unwrap_err().to_string().contains(advice)),
                None => outcome.unwrap(),
            }
        }
    }
}
