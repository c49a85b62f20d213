//! Runs a reduce on one partition of the maps' outputs.

use std::io::Write;

use super::{
    Engine, ReadAt, Report, Result, Task,
    command::Invocation,
    folding::Group,
    lines::LineWriter,
    merging::open_runs,
    partitions::{PartitionWriter, Run, partition_of},
    sink::Sink as _,
    top::Top,
};
use crate::{
    fold::Fold,
    program::{Reduce, TaskError},
};

impl Engine {
    /// Runs the reduce on one partition. Of each map's output, it reads only the index and that
    /// partition, and checks their form, their order and the number of lines. The output is text,
    /// except that a fold's, unless it is cut to the top, is like that of a map with one partition.
    ///
    /// # Errors
    /// An output is malformed, the reduce or the disk fails, or the task is cancelled. Discard what
    /// was written then.
    pub fn reduce(
        &self,
        task: &Task,
        partition: u32,
        maps: &[&dyn ReadAt],
        out: &mut dyn Write,
    ) -> Result<Report> {
        task.program.check().map_err(TaskError::permanent)?;
        let mut report = Report::default();
        let outcome =
            open_runs(maps, partition, task.program.reducers, task.cancel).and_then(|runs| {
                match task.program.folds() {
                    Some(folds) => self.fold_runs(task, folds, partition, &runs, out, &mut report),
                    None => self.reduce_runs(task, &runs, out, &mut report),
                }
            });
        report
            .conclude(outcome)
            .map_err(|error| TaskError { split: Some(format!("partition {partition}")), ..error })
    }

    fn reduce_runs(
        &self,
        task: &Task,
        runs: &[Run],
        out: &mut dyn Write,
        report: &mut Report,
    ) -> Result<()> {
        let mut out = LineWriter::new(out);
        match &task.program.reduce {
            None | Some(Reduce::Fold(_)) => {
                return Err(TaskError::permanent("the program has no reduce"));
            }
            Some(Reduce::Function(name)) => self.merge_runs(runs, task.cancel, |lines| {
                self.functions.run_reduce(name, lines, &mut |line| out.line(line))
            })?,
            Some(Reduce::Command(command)) => {
                let mut stdin = self.scratch_file()?;
                let mut sorted = LineWriter::new(&mut stdin);
                self.merge_runs(runs, task.cancel, |lines| {
                    lines.for_each(|line| sorted.line(line))
                })?;
                sorted.finish()?;
                let invocation =
                    Invocation { role: "reduce", command, stdin: stdin.finish()?, file: None };
                self.run_command(task, &invocation, report, &mut |line| out.line(line))?;
            }
        }
        report.count("output lines", out.finish()?);
        Ok(())
    }

    fn fold_runs(
        &self,
        task: &Task,
        folds: &[Fold],
        partition: u32,
        runs: &[Run],
        out: &mut dyn Write,
        report: &mut Report,
    ) -> Result<()> {
        let key_fields = task.program.fields_in_key();
        let has_key = key_fields > 0;
        if let Some(limit) = task.program.query.top {
            let mut top = Top::new(limit, key_fields);
            let offer = |group: &mut Group| top.offer(group.result(folds, has_key)?);
            self.merge_runs(runs, task.cancel, |merged| {
                Group::for_each_key(task.program, merged, offer)
            })?;
            let mut out = LineWriter::new(out);
            top.into_lines().try_for_each(|line| out.write(&line))?;
            report.count("output lines", out.finish()?);
            return Ok(());
        }
        let mut out = PartitionWriter::new(out, 1);
        let mut lines = 0;
        let mut bytes = 0;
        let mut write = |group: &mut Group| {
            let line = group.result(folds, has_key)?;
            lines += 1;
            bytes += line.len() as u64 + 1;
            out.write(0, line)
        };
        let has_totals = !has_key && partition == partition_of(b"", task.program.reducers);
        self.merge_runs(runs, task.cancel, |merged| match merged.peek() {
            None if has_totals => write(&mut Group::empty(task.program)),
            _ => Group::for_each_key(task.program, merged, write),
        })?;
        report.count("output lines", lines);
        report.text_bytes = Some(bytes);
        out.finish()
    }
}
