//! `aether queue stream`.

use aether_node_api::queues::streams::{StreamDetails, StreamLimits, StreamMessage};
use aether_node_frame::terminal::{Common, Connected, Output, output, unchanged};
use aether_queue::streams::DEAD_LETTERS;
use indicatif::HumanBytes;

use super::{
    read::read,
    show::{relative, short, table, text, time},
};
use crate::queues::cli::streams::{LimitArgs, StreamCommand};

pub(super) async fn run(
    common: &Common,
    node: &Connected,
    command: StreamCommand,
) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        StreamCommand::Show { stream } => show(common, node, &stream).await,
        StreamCommand::Read { stream, subject, from, limit } => {
            let page = read(node, async |client| {
                client.stream_messages(&stream, &subject, from, limit).await
            });
            page.await?.print(common, |page| match stream.as_str() {
                DEAD_LETTERS => dead_letters(page),
                _ => messages(page),
            })
        }
        StreamCommand::Limit(args) => {
            set_limits(node, &args).await?;
            show(common, node, &args.stream).await
        }
        StreamCommand::Purge { stream, subject, keep } => {
            let purged = node.explain(client.purge_stream(&stream, &subject, keep).await)?;
            unchanged::note_if(purged.messages == 0, "the stream has no such messages");
            match common.output {
                Output::Json => Ok(output::json(&purged)?),
                Output::Table => Ok(output::line(&format!("{} purged", purged.messages))?),
            }
        }
        StreamCommand::Delete { stream } => node.explain(client.delete_stream(&stream).await),
        StreamCommand::DeleteConsumer { stream, consumer } => {
            node.explain(client.delete_stream_consumer(&stream, &consumer).await)
        }
    }
}

async fn set_limits(node: &Connected, args: &LimitArgs) -> anyhow::Result<()> {
    let old = node.explain(node.client.stream(&args.stream).await)?.limits;
    let max_age = args.max_age.map(|limit| limit.map(|age| age.as_secs_f64()));
    let new = StreamLimits {
        max_messages: args.max_messages.unwrap_or(old.max_messages),
        max_bytes: args.max_bytes.unwrap_or(old.max_bytes),
        max_per_subject: args.max_per_subject.unwrap_or(old.max_per_subject),
        max_age_seconds: max_age.unwrap_or(old.max_age_seconds),
    };
    node.explain(node.client.set_stream_limits(&args.stream, &new).await)?;
    unchanged::note_if(old == new, "the stream already has these limits");
    Ok(())
}

async fn show(common: &Common, node: &Connected, stream: &str) -> anyhow::Result<()> {
    read(node, async |client| client.stream(stream).await).await?.print(common, details)
}

fn details(stream: &StreamDetails) -> anyhow::Result<()> {
    let StreamDetails { limits, messages, first, last, .. } = stream;
    let range = if *messages > 0 { format!(", from {first} to {last}") } else { String::new() };
    let limits = [
        ("max-messages", limits.max_messages.map(|count| count.to_string())),
        ("max-bytes", limits.max_bytes.map(|bytes| HumanBytes(bytes).to_string())),
        ("max-per-subject", limits.max_per_subject.map(|count| count.to_string())),
        ("max-age", time(limits.max_age_seconds)),
    ];
    let limits =
        limits.map(|(name, limit)| format!("{name} {}", limit.as_deref().unwrap_or("none")));
    let when_full = match stream.refuses_when_full {
        true => "new messages are refused",
        false => "the oldest messages are removed",
    };
    output::fields([
        ("subjects", output::sanitize(&stream.subjects.join(" "))),
        ("messages", format!("{messages}{range}")),
        ("size", HumanBytes(stream.bytes).to_string()),
        ("retention", stream.retention.clone()),
        ("limits", limits.join(", ")),
        ("when full", when_full.to_owned()),
    ])?;
    if stream.consumers.is_empty() {
        return Ok(());
    }
    let rows = stream.consumers.iter().map(|consumer| {
        [
            consumer.name.clone(),
            consumer.pending.to_string(),
            consumer.unacked.to_string(),
            consumer.dead.to_string(),
            relative(consumer.active),
            consumer.stall.clone().unwrap_or_default(),
        ]
    });
    table("CONSUMER PENDING UNACKED DEAD USED STALL", rows)
}

fn messages(page: &[StreamMessage]) -> anyhow::Result<()> {
    let rows = page.iter().map(|message| {
        let payload = short(&text(&message.payload));
        [message.sequence.to_string(), relative(message.time), message.subject.clone(), payload]
    });
    table("SEQUENCE STORED SUBJECT PAYLOAD", rows)
}

fn dead_letters(page: &[StreamMessage]) -> anyhow::Result<()> {
    let rows = page.iter().map(|letter| {
        let header = |name: &str| {
            let found = letter.headers.iter().find(|header| header.name == name);
            found.map(|header| header.value.clone()).unwrap_or_default()
        };
        [
            letter.sequence.to_string(),
            relative(letter.time),
            letter.subject.clone(),
            header("Aether-Subject"),
            header("Aether-Deliveries"),
            header("Aether-Reason"),
            short(&text(&letter.payload)),
        ]
    });
    table("SEQUENCE DIED SUBJECT SENT-TO DELIVERIES REASON PAYLOAD", rows)
}
