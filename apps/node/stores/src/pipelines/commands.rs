//! `aether pipeline`.

use std::{
    io::{self, IsTerminal as _, Write as _},
    time::Duration,
};

use aether_jobs::pipelines::{self, EventFormat, Period, SUBJECT_FIELD, Window};
use aether_node_frame::terminal::{
    Common, Connected, Output,
    exit::Usage,
    output::{self, sanitize},
    until_stopped, watch_for,
};
use anyhow::{Context as _, ensure};
use axum::http::Method;
use data_encoding::BASE64;
use futures::StreamExt as _;
use indicatif::HumanBytes;
use serde::de::IgnoredAny;

use super::{
    cli::{self, Create, OutFormat, PipelineCommand, Tail, period_like},
    csv::Rows,
    types::{NewPipeline, Pipeline, PipelineCounts, PipelineDraft, PipelineMessage},
};

/// How often `tail` checks that the pipeline runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) async fn pipeline(common: &Common, args: cli::Pipeline) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.remote)?;
    let only_watches = matches!(args.command, PipelineCommand::Tail(_));
    until_stopped(only_watches, Box::pin(run(common.output, &node, args.command))).await
}

async fn run(format: Output, node: &Connected, command: PipelineCommand) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        PipelineCommand::Create(args) => create(format, node, *args).await,
        PipelineCommand::List => {
            let request = client.request(Method::GET, &["pipelines"], &[])?;
            let all: Vec<Pipeline> = node.explain(client.fetch(request).await)?;
            Ok(if format == Output::Json { output::json(&all) } else { print_list(&all) }?)
        }
        PipelineCommand::Status { name } => {
            let one = status(node, &name).await?;
            Ok(if format == Output::Json { output::json(&one) } else { print_status(&one) }?)
        }
        PipelineCommand::Tail(args) => {
            let work = tail(format, node, &args);
            tokio::select! {
                ended = watch_for(args.timeout, args.count, "too few messages came", work) => ended,
                () = warn_of_trouble(node, &args.name) => Ok(()),
            }
        }
        PipelineCommand::Delete { name } => {
            let request = client.request(Method::DELETE, &["pipelines", &name], &[])?;
            node.explain(client.done(request).await)
        }
    }
}

async fn status(node: &Connected, name: &str) -> anyhow::Result<Pipeline> {
    let request = node.client.request(Method::GET, &["pipelines", name], &[])?;
    node.explain(node.client.fetch(request).await)
}

/// Signs a pipeline in this process, and creates it. Repeating this has no further effect.
async fn create(format: Output, node: &Connected, args: Create) -> anyhow::Result<()> {
    let key = args.key.load()?;
    let pipeline = args.into_pipeline()?;
    pipeline.check().map_err(|error| Usage(error.to_string()))?;
    let client = &node.client;
    let draft: PipelineDraft =
        node.explain(client.fetch(client.post("/v1/drafts/pipelines")).await)?;
    let signed = BASE64.encode(&pipeline.sign(draft.id.parse()?, &key).to_bytes());
    let request = client.post("/v1/pipelines").json(&NewPipeline { signed });
    let created: Pipeline = node.explain(client.fetch(request).await)?;
    notes(&pipeline).iter().for_each(|note| output::note(&format!("note: {note}")));
    if format == Output::Json {
        return Ok(output::json(&created)?);
    }
    output::fields(route(&created))?;
    output::note(&format!("follow it with `aether pipeline tail {}`", pipeline.name));
    Ok(())
}

/// Says what is assumed, and which settings may not do what is expected.
fn notes(pipeline: &pipelines::Pipeline) -> Vec<String> {
    let mut notes = Vec::new();
    let is_by_subject = pipeline.by.iter().any(|field| field == SUBJECT_FIELD);
    if pipeline.parts > 1 && pipeline.window.is_some() && !is_by_subject {
        let what = match pipeline.by.is_empty() && pipeline.map.is_none() {
            true => "each part gives its own result for a window, from only its subjects",
            false => "a key that comes on several subjects may get a result from each part",
        };
        notes.push(format!(
            "{what}; for one result, drop --parts, or combine them in a second pipeline with \
             --from '{}' --time start",
            pipeline.subjects(pipelines::Output::Results)
        ));
    }
    if let Some(Window::Tumbling(length)) = pipeline.window
        && let Some(period) = period_like(length)
        && !matches!(period, Period::Minute | Period::Hour | Period::Day)
    {
        notes.push(format!(
            "windows of this length count from Thursday, 1 January 1970; for those of the \
             calendar, use --window {period}"
        ));
    }
    if pipeline.time.as_deref() == Some("end") {
        notes.push(
            "a window's end lies in the next one; to sum up windows, use --time start".into(),
        );
    }
    if pipeline.idle < Duration::from_secs(1) {
        notes.push("any pause of a second closes windows; the opposite is --idle never".into());
    }
    if pipeline.format.is_some() && pipeline.window.is_some() && pipeline.time.is_none() {
        notes.push("events count at their arrival; for their own times, pass --time".into());
    }
    if let Some(EventFormat::Csv(hints)) = &pipeline.format {
        if hints.columns.is_empty() {
            notes.push("each message must have a header; otherwise pass --columns".into());
        }
        if hints.decimal.is_none() {
            notes
                .push("between commas, 1.200 has a decimal point; otherwise pass --decimal".into());
        }
    }
    notes
}

async fn tail(format: Output, node: &Connected, args: &Tail) -> anyhow::Result<()> {
    ensure!(
        format != Output::Json || args.out_format.is_none(),
        Usage("--out-format and `-o json` are two formats: pass one".into())
    );
    let columns = if args.rejected { &["reason", "detail", "sequence", "event"][..] } else { &[] };
    let mut rows = Rows::new(columns, io::stdout().is_terminal());
    let name = &args.name;
    let kind = if args.rejected { "rejected" } else { "results" };
    let mut after = args.after.or(args.all.then_some(0));
    let start = after.map_or(-1, i128::from);
    let request =
        node.client.request(Method::GET, &["pipelines", name, kind], &[("after", &start)])?;
    let mut messages = node.explain(node.client.events::<PipelineMessage>(request).await)?;
    for _ in 0..args.count.unwrap_or(u64::MAX) {
        let ended = || format!("{name} was deleted, or the node is stopping or overloaded");
        let next = messages.next().await.with_context(ended).and_then(|next| node.explain(next));
        if let (Err(_), Some(after)) = (&next, after) {
            output::note(&format!("to go on from here, at any member, add --after {after}"));
        }
        let message = next?;
        after = Some(message.sequence);
        let PipelineMessage { sequence, text, .. } = &message;
        match args.out_format {
            Some(OutFormat::Csv) => rows
                .write(&mut io::stdout(), text)
                .with_context(|| format!("can't print message {sequence} as CSV"))?,
            Some(OutFormat::Jsonl) if serde_json::from_str::<IgnoredAny>(text).is_err() => {
                output::json(text)?
            }
            _ => print_message(format, &message)?,
        }
    }
    Ok(())
}

/// Says why no results may come, whenever the pipeline's state changes. Never returns.
async fn warn_of_trouble(node: &Connected, name: &str) {
    let mut known = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Ok(pipeline) = status(node, name).await else { continue };
        let has_warning = pipeline.parts.iter().any(|part| part.warning.is_some());
        let state = Some((pipeline.state.clone(), has_warning));
        if state != known {
            troubles(&pipeline).iter().for_each(|line| output::note(line));
            known = state;
        }
    }
}

fn print_message(format: Output, message: &PipelineMessage) -> anyhow::Result<()> {
    match &message.base64 {
        _ if format == Output::Json => output::line(&serde_json::to_string(message)?)?,
        _ if io::stdout().is_terminal() => output::line(&sanitize(&message.text))?,
        None => output::line(&message.text)?,
        Some(bytes) => {
            io::stdout().write_all(&BASE64.decode(bytes.as_bytes())?)?;
            output::line("")?;
        }
    }
    Ok(())
}

fn print_list(all: &[Pipeline]) -> io::Result<()> {
    if all.is_empty() {
        output::note("no pipelines: see `aether pipeline create --help`");
        return Ok(());
    }
    let header = ["NAME", "STATE", "FROM", "TO", "READ", "REJECTED", "RESULTS", "LAG"];
    let mut table = output::table(&header);
    for Pipeline { name, state, from, to, counts, lag, .. } in all {
        let texts = [name, state, from, to].map(|text| sanitize(text));
        let numbers = [counts.read, counts.rejected, counts.results, *lag];
        table.add_row(texts.into_iter().chain(numbers.map(|number| number.to_string())));
    }
    output::line(&table.trim_fmt())
}

/// Describes where events come from and go to.
fn route(pipeline: &Pipeline) -> [(&'static str, String); 3] {
    let Pipeline { from, source, to, stream, steps, .. } = pipeline;
    let steps = if steps.is_empty() { "none".to_owned() } else { steps.join("; ") };
    [
        ("from", sanitize(&format!("{from} in stream {source}"))),
        ("steps", sanitize(&steps)),
        ("to", sanitize(&format!("{to} in stream {stream}"))),
    ]
}

fn print_counts(counts: PipelineCounts) -> io::Result<()> {
    let PipelineCounts { read, counted, filtered, rejected, late, future, unreadable, .. } = counts;
    let events =
        format!("{read} read: {counted} counted, {filtered} filtered, {rejected} rejected");
    output::fields([("events", events), ("results", counts.results.to_string())])?;
    if rejected > 0 {
        let reasons = format!("{late} late, {future} future, {unreadable} unreadable");
        output::fields([("rejected", format!("{reasons}: see `tail --rejected`"))])?;
    }
    if let count @ 1.. = counts.missing_values {
        output::fields([("missing", format!("{count} values were absent, null or NA"))])?;
    }
    if let count @ 1.. = counts.missed_messages {
        output::fields([("gaps", format!("{count} messages left the source's stream unread"))])?;
    }
    Ok(())
}

fn print_status(pipeline: &Pipeline) -> io::Result<()> {
    output::fields([("state", sanitize(&pipeline.state)), ("key", sanitize(&pipeline.key))])?;
    output::fields(route(pipeline))?;
    print_counts(pipeline.counts)?;
    let mut table =
        output::table(&["PART", "STATE", "NODE", "READ", "LAG", "WATERMARK", "WINDOWS"]);
    for (number, part) in pipeline.parts.iter().enumerate() {
        let watermark =
            part.watermark.and_then(|time| jiff::Timestamp::from_millisecond(time).ok());
        table.add_row([
            number.to_string(),
            sanitize(&part.state),
            sanitize(part.node.as_deref().unwrap_or("-")),
            part.counts.read.to_string(),
            part.lag.to_string(),
            watermark.map_or_else(|| "-".to_owned(), |time| format!("{time:.0}")),
            HumanBytes(part.window_bytes).to_string(),
        ]);
    }
    output::line(&format!("\n{}", table.trim_fmt()))?;
    troubles(pipeline).iter().try_for_each(|line| output::line(line))
}

/// Returns the lines that say why parts aren't running, or give no results.
fn troubles(pipeline: &Pipeline) -> Vec<String> {
    let mut lines = Vec::new();
    for (number, part) in pipeline.parts.iter().enumerate() {
        lines.extend(part.warning.iter().map(|text| sanitize(&format!("part {number} {text}"))));
        if let Some(reason) = &part.reason {
            lines
                .extend(format!("part {number} is {}: {reason}", part.state).lines().map(sanitize));
        }
    }
    lines
}
