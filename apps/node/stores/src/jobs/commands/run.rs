//! `aether job run`: checks a job, uploads its files, signs it, and follows it.

use std::{cell::Cell, time::Duration};

use aether_core::SecretKey;
use aether_jobs::{Consent, Draft};
use aether_node_api::jobs as types;
use aether_node_frame::{
    system::{Caught, Signals},
    terminal::{
        exit::{Signalled, Usage},
        output,
    },
};
use tokio::time::timeout;

use super::{
    destination::Destination,
    follow::{self, Failed},
    here,
    input::LocalFiles,
    link::{Link, refusal},
    print, repeat, unless_signalled,
    upload::Upload,
};
use crate::jobs::{cli::RunArgs, key::KeyFlag};

const NOT_STARTED: &str = "the job was not started";
/// How long a command that is ending tries to cancel its job.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(link: &Link<'_>, key: &KeyFlag, args: &RunArgs) -> anyhow::Result<()> {
    let job = args.to_job();
    job.check().map_err(|error| Usage(error.to_string()))?;
    let heading = job.program.heading().into();
    let destination = Destination::new(&args.out, link.common.output)?;
    let signals = &mut Signals::catch()?;
    if args.here {
        let local = unless_signalled(signals, NOT_STARTED, LocalFiles::gather(link, args)).await?;
        return here::run(link, signals, job, local, &destination).await;
    }
    let key = key.load()?;
    let preparing = Box::pin(async {
        let draft =
            link.call(async |node| node.prepare_job(&job, key.public().into()).await).await?;
        let local = LocalFiles::gather(link, args).await?;
        Ok((draft, Upload::plan(job, local).await?))
    });
    let (draft, upload) = unless_signalled(signals, NOT_STARTED, preparing).await?;
    let id = draft.id;
    output::note(&format!("job {id}: {upload}"));
    let asker = Asker { link, key, draft, may_exist: Cell::new(false) };
    asker.start(signals, upload).await?;
    if args.detach {
        let job = asker.attend(signals, follow::until(link, id, is_copied)).await;
        let job = job.map_err(|error| with_repeat(error, args))?;
        return print(link.common.output, &job, |job| Ok(output::line(&job.id)?));
    }
    let ended = asker.attend(signals, follow::until_succeeded(link, id)).await;
    let (job, size) = ended.map_err(|error| with_repeat(error, args))?;
    follow::deliver(link, signals, &job, size, &heading, &destination).await
}

/// Gives a worker's failure a line that repeats it, if it has none.
fn with_repeat(mut error: anyhow::Error, args: &RunArgs) -> anyhow::Error {
    if let Some(Failed { entry, .. }) = error.downcast_mut()
        && entry.node.is_some()
    {
        let given = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
        // A secret that was written out has become the name of a pipe, which is empty by now.
        let given = given.map(|word| match word.split_once("@/dev/fd/") {
            Some((flag, _)) => format!("{flag}-"),
            None => word,
        });
        entry.details.repeat.get_or_insert_with(|| repeat::line(given, args.on.is_some()));
    }
    error
}

/// Whether a second node has all that was uploaded.
fn is_copied(job: &types::Job) -> bool {
    job.phases.iter().all(|phase| phase.phase != "copy" || phase.done == phase.total)
}

/// Submits a job, and decides what becomes of it when the command ends early.
struct Asker<'a> {
    link: &'a Link<'a>,
    key: SecretKey,
    draft: Draft,
    /// Whether the signed job was sent and not refused.
    may_exist: Cell<bool>,
}

impl Asker<'_> {
    async fn submit(&self, upload: &Upload) -> anyhow::Result<()> {
        let signed = upload.stage(self.link, self.draft.id).await?.sign(&self.draft, &self.key);
        self.may_exist.set(true);
        let outcome = self.link.call(async |node| node.submit_job(&signed).await).await;
        let status = outcome.as_ref().err().and_then(refusal);
        self.may_exist.set(matches!(status, None | Some(503 | 504)));
        outcome.map(drop)
    }

    /// Starts the job, or else withdraws it and its uploads.
    async fn start(&self, signals: &mut Signals, upload: Upload) -> anyhow::Result<()> {
        let submitting = Box::pin(async {
            match self.submit(&upload).await {
                // A node that has restarted may have dropped what was staged before.
                Err(error) if refusal(&error) == Some(409) => self.submit(&upload).await,
                outcome => outcome,
            }
        });
        let outcome = tokio::select! {
            outcome = submitting => outcome,
            _ = signals.next() => return Err(Signalled(self.cancel().await).into()),
        };
        match outcome {
            Ok(()) => Ok(()),
            Err(error) => Err(error.context(self.cancel().await)),
        }
    }

    /// Ctrl-C cancels the job. A closed terminal or a machine that shuts down doesn't.
    async fn attend<T>(
        &self,
        signals: &mut Signals,
        waiting: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let caught = tokio::select! {
            outcome = waiting => return outcome,
            caught = signals.next() => caught,
        };
        let consequence = match caught {
            Caught::Interrupt => self.cancel().await,
            _ => follow::goes_on(self.draft.id),
        };
        Err(Signalled(consequence).into())
    }

    /// Tries to cancel the job, and says what became of it.
    async fn cancel(&self) -> String {
        let id = self.draft.id;
        let consent = Consent::new(id, &self.key);
        let cancelling = self.link.call(async |node| node.cancel_job(id, Some(&consent)).await);
        let outcome = timeout(CANCEL_TIMEOUT, cancelling).await;
        self.link.progress.clear();
        match outcome {
            _ if !self.may_exist.get() => NOT_STARTED.to_owned(),
            Ok(Ok(job)) if job.state == "cancelled" => format!("cancelled job {id}"),
            Ok(Ok(job)) => format!("job {id} has already {}", job.state),
            _ => format!("job {id} may be running (`aether job cancel {id}` stops it)"),
        }
    }
}
