//! Reloads certificates every minute, and reloads settings and reopens log files on SIGHUP.

use std::time::Duration;

use aether_mesh::access::wall_now;
use aether_node_frame::{
    feature::Features,
    server::Listeners,
    settings::{self, SettingsError, Sources},
    system::{self, Caught, Signals},
};
use aether_node_operations::diagnostics::level;
use tokio::{sync::Notify, time::timeout};

use super::http::ApiFileWriter;

/// The interval between checks for new certificates, and for whether the token in `api.json` needs
/// renewal.
const INTERVAL: Duration = Duration::from_secs(60);

/// The only setting that takes effect without a restart, apart from those that features reload
/// themselves.
const LOG_FILTER: &str = "log.filter";

/// The settings that the node started with, and the way to read them again.
pub(super) struct Reloader<'a> {
    pub(super) started_with: &'a Sources,
    pub(super) load: &'a dyn Fn() -> Result<Sources, SettingsError>,
}

impl Reloader<'_> {
    /// Reloads periodically and at each SIGHUP, until another signal comes.
    pub(super) async fn run(
        &self,
        signals: &mut Signals,
        listeners: &Listeners,
        features: &Features,
        api_file: &mut ApiFileWriter,
    ) {
        let hangup = Notify::new();
        let stop = async {
            while signals.next().await == Caught::Hangup {
                hangup.notify_one();
            }
        };
        let reload = async {
            loop {
                let is_asked = timeout(INTERVAL, hangup.notified()).await.is_ok();
                if is_asked {
                    system::notify_supervisor("RELOADING=1");
                }
                listeners.certificates.reload().await;
                api_file.refresh(wall_now());
                if is_asked {
                    listeners.reopen_logs.send_replace(());
                    if let Err(error) = self.reload_settings(features).await {
                        warn_of_failure(&error);
                        tracing::info!("SIGHUP: reread certificates and reopened the access log");
                    }
                    system::notify_supervisor("READY=1");
                }
            }
        };
        tokio::select! {
            () = stop => {}
            () = reload => {}
        }
    }

    async fn reload_settings(&self, features: &Features) -> anyhow::Result<()> {
        let settings = (self.load)()?;
        let filter = settings.section::<settings::Log>()?.filter;
        level::configure(&filter);
        let mut keys = self.started_with.changed_keys(&settings);
        keys.retain(|key| *key != LOG_FILTER);
        for feature in features.iter() {
            keys.retain(|key| !feature.reloads(key));
            if let Err(error) = feature.reload(&settings).await {
                warn_of_failure(&error);
            }
        }
        if !keys.is_empty() {
            tracing::warn!(keys = keys.join(", "), "changed settings need a restart");
        }
        tracing::info!(
            filter,
            "SIGHUP: reread certificates and settings, and reopened the access log"
        );
        Ok(())
    }
}

fn warn_of_failure(error: &anyhow::Error) {
    let error = format!("{error:#}");
    tracing::warn!(error, "can't reload the settings: the old ones stay in effect");
}
