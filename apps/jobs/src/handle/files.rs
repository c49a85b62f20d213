//! Submitting a job with files of this machine.

use std::{collections::BTreeMap, fs::File, io, path::PathBuf};

use aether_core::SecretKey;
use tokio_util::sync::CancellationToken;

use super::{Jobs, unstaged};
use crate::{
    engine,
    error::{Error, require},
    ids::Blob,
    job::{Input, Job, MAX_SPLITS},
    program::{Program, TaskError},
    status::JobStatus,
    storage::{Hold, blocking},
};

impl Jobs {
    /// Prepares, stages, signs and submits a job. Files and folders in `input` replace the job's
    /// own input, if any are given. Commands find the files in `with` in their folder.
    pub async fn submit_files(
        &self,
        mut job: Job,
        input: &[PathBuf],
        with: &[PathBuf],
        key: &SecretKey,
    ) -> Result<JobStatus, Error> {
        if !input.is_empty() {
            job.input = Input::Staged(Vec::new());
        }
        let draft = self.prepare(&job, key.public().into()).await?;
        for path in with {
            let file = File::open(path).map_err(|error| {
                Error::Invalid(format!("failed to read {}: {error}", path.display()))
            })?;
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            require(!job.files.contains_key(&name), || format!("two files are named {name:?}"))?;
            job.files.insert(name, self.stage(draft.id, file).await?);
        }
        if !input.is_empty() {
            self.inner.serve_worker().await?;
            let hold = self.inner.storage.hold(draft.id).await;
            let program = job.program.clone();
            let input = input.to_vec();
            let splits = blocking(move || stage_splits(&hold, &program, &input)).await;
            job.input = Input::Staged(splits.map_err(unstaged)??);
        }
        self.submit(&job.sign(&draft, key)).await
    }
}

fn stage_splits(hold: &Hold, program: &Program, input: &[PathBuf]) -> Result<Vec<Blob>, Error> {
    let invalid = |error: TaskError| Error::Invalid(error.message);
    let files = engine::find_files(input).map_err(invalid)?;
    let splits = engine::split(program, &files, false, &CancellationToken::new());
    let splits = splits.map_err(invalid)?;
    require(splits.len() <= MAX_SPLITS, || {
        format!("too many splits: {}, the limit is {MAX_SPLITS}; raise their size", splits.len())
    })?;
    let paths: BTreeMap<_, _> = files.into_iter().map(|file| (file.name, file.path)).collect();
    let locate = |name: &str| paths.get(name).cloned().ok_or(io::ErrorKind::NotFound.into());
    let stage = |split: &engine::Split| {
        Ok(hold.add(|out| split.pack(&locate, out)).map_err(unstaged)?.map_err(invalid)?.0)
    };
    splits.iter().map(stage).collect()
}
