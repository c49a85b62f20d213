//! Runs a pipeline's command or function on a batch.
//!
//! With `--skip-bad-lines`, a batch on which the map fails is halved until the bad line is found.
//! That line is rejected with the command's stderr. Nothing is rejected if the command is missing,
//! or fails even without input.

use std::{fs, io};

use aether_store::files::temporary_dir_in;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::{
    pipeline::Pipeline,
    proto::{MAX_MAPPED_BYTES, Mapped},
};
use crate::{
    engine::{Engine, SourceFile, Task},
    error::Error,
    program::{Map, Program},
};

#[derive(Debug)]
pub(super) struct Mapper {
    engine: Engine,
    program: Program,
    files: Vec<SourceFile>,
    _folder: Option<TempDir>,
}

/// A map's output, which is `None` once it is too large.
struct Bounded(Option<Vec<u8>>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.take_if(|output| output.len() + bytes.len() > MAX_MAPPED_BYTES);
        self.0.as_mut().ok_or(io::ErrorKind::FileTooLarge)?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Mapper {
    /// Writes the pipeline's files to disk. Blocks.
    pub(super) fn new(engine: Engine, pipeline: &Pipeline) -> Result<Self, Error> {
        let mut program = Program::new(pipeline.map.clone().unwrap_or(Map::Lines), None);
        program.ok_statuses.clone_from(&pipeline.ok_statuses);
        let mut files = Vec::new();
        let write_files = || -> io::Result<TempDir> {
            fs::create_dir_all(&engine.scratch)?;
            let folder = temporary_dir_in(&engine.scratch, "pipeline-")?;
            for (name, text) in &pipeline.files {
                let path = folder.path().join(name);
                fs::write(&path, text)?;
                files.push(SourceFile::new(name, path));
            }
            Ok(folder)
        };
        let _folder =
            (!pipeline.files.is_empty()).then(write_files).transpose().map_err(|error| {
                Error::Storage(format!("failed to write to {}: {error}", engine.scratch.display()))
            })?;
        Ok(Self { engine, program, files, _folder })
    }

    /// Runs the map. Blocks.
    pub(super) fn run(&self, input: &[u8], cancel: &CancellationToken) -> Result<Mapped, Error> {
        let mut output = Bounded(Some(Vec::new()));
        let task = Task::new(&self.program, &self.files, cancel);
        match self.engine.map_bytes(&task, input, &mut output) {
            Err(error) if output.0.is_some() => {
                let reason = format!("{error}\n{}", error.stderr).trim_end().to_owned();
                // A program that is missing is no line's fault.
                let is_missing = error.is_permanent && self.program.has_commands();
                match is_missing || cancel.is_cancelled() {
                    true => Err(Error::Invalid(reason)),
                    false => Ok(Mapped::Failed(reason)),
                }
            }
            _ => Ok(output.0.map_or(Mapped::TooMuch, Mapped::Printed)),
        }
    }
}
