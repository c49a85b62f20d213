//! Sensors with an alarm: one pipeline averages each freezer's readings by the minute, and a second
//! passes on the minutes that were too warm.
//!
//! ```text
//! cargo run --bin sensors
//! ```
//!
//! Windows go by the readings' own times, so five minutes of them take a moment. One spike raises
//! no alarm, and readings that are late or broken are set aside with the reason.

use std::time::Duration;

use aether_core::SecretKey;
use aether_jobs::{
    Config, Fold,
    pipelines::{Output, Pipeline, Pipelines, Window},
};
use aether_mesh::{Node, Preset};
use aether_queue::{
    Broker, Options,
    streams::{NewMessage, Start, Stream},
};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let node = Node::spawn(Preset::Local).await?;
    let broker = Broker::create(&node, "kitchen", 1, Options::default()).await?;

    // A node runs only the pipelines that a key which it allows has signed.
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(anyhow::Error::msg)?;
    let key = SecretKey::from_bytes(seed);
    let mut config = Config::default();
    config.allowed.jobs.insert(key.public().into());
    let pipelines = Pipelines::start(&node, broker.clone().into(), config)?;

    let mut minutes = Pipeline::new("minutes", "freezers.*");
    minutes.window = Some(Window::Tumbling(Duration::from_secs(60)));
    minutes.delay = Duration::from_secs(30);
    minutes.time = Some("at".into());
    minutes.by = vec!["@subject".into()];
    minutes.values = vec!["celsius".into()];
    minutes.folds = vec![Fold::Mean, Fold::Max];
    let source = pipelines.create(&minutes, &key).await?.source;

    let mut alarm = Pipeline::new("alarm", &minutes.to);
    alarm.conditions.push("mean > -12".parse()?);
    pipelines.create(&alarm, &key).await?;

    send_readings(&broker.stream(&source)).await?;

    let mut alarms = pipelines.follow("alarm", Output::Results, Start::All).await?;
    for message in alarms.next().await? {
        println!("alarm: {}", String::from_utf8(message.payload)?);
    }
    let mut rejected = pipelines.follow("minutes", Output::Rejected, Start::All).await?;
    for message in rejected.next().await? {
        println!("set aside: {}", String::from_utf8(message.payload)?);
    }
    Ok(())
}

/// Stands in for the devices, which would publish through the NATS listener.
async fn send_readings(stream: &Stream) -> anyhow::Result<()> {
    let reading = |second: u32, celsius: i32| {
        let time = format!("2026-07-01T12:{:02}:{:02}Z", second / 60, second % 60);
        format!(r#"{{"at": "{time}", "celsius": {celsius}}}"#)
    };
    for second in (0..300).step_by(10) {
        // Somebody takes a scoop of ice cream, and later leaves the door to the fish open.
        let ice = if second == 70 { -2 } else { -18 };
        let fish = if second >= 180 { -7 } else { -19 };
        stream.publish(NewMessage::new("freezers.ice", reading(second, ice))).await?;
        stream.publish(NewMessage::new("freezers.fish", reading(second, fish))).await?;
    }
    let late_and_broken = reading(5, -18) + "\nbattery low";
    stream.publish(NewMessage::new("freezers.ice", late_and_broken)).await?;
    Ok(())
}
