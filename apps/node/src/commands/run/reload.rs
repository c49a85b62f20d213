//! What a running node reads again: certificates each minute, and more at SIGHUP.

use std::time::Duration;

use aether_mesh::access::wall_now;
use tokio::{sync::Notify, time::timeout};

use super::{interface::ApiFileWriter, log::Log};
use crate::{
    config::{Loaded, SettingsError},
    listeners::Listeners,
    output::error_chain,
    site::SiteHost,
    system::{Caught, Signals},
};

/// The interval for checking for new certificates, and whether the token in `api.json` is due.
const INTERVAL: Duration = Duration::from_secs(60);

/// The setting that takes effect without a restart, besides those of sites.
const LOG_FILTER: &str = "log.filter";

/// Reads the settings from their sources.
pub(crate) type Load<'a> = &'a dyn Fn() -> Result<Loaded, SettingsError>;

/// The settings that the node started with, and the means to apply new ones.
pub(super) struct Reloader<'a> {
    pub(super) started_with: &'a Loaded,
    pub(super) load: Load<'a>,
    pub(super) log: &'a Log,
}

impl Reloader<'_> {
    /// Reloads periodically and at each SIGHUP, until another signal comes.
    pub(super) async fn run(
        &self,
        signals: &mut Signals,
        (listeners, site): (&Listeners, Option<&SiteHost>),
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
                listeners.certificates.reload().await;
                api_file.refresh(wall_now());
                if is_asked {
                    listeners.reopen_logs.send_replace(());
                    self.reload_settings(site).await;
                }
            }
        };
        tokio::select! {
            () = stop => {}
            () = reload => {}
        }
    }

    async fn reload_settings(&self, site: Option<&SiteHost>) {
        let loaded = match (self.load)() {
            Ok(loaded) => loaded,
            Err(error) => {
                let error = error_chain(&error);
                tracing::warn!(error, "can't reload the settings: the old ones stay");
                tracing::info!("SIGHUP: reread certificates and reopened the access log");
                return;
            }
        };
        let filter = &loaded.settings.log.filter;
        self.log.set_filter(filter);
        let mut keys = self.started_with.changed_keys(&loaded);
        keys.retain(|key| *key != LOG_FILTER && !site.is_some_and(|site| site.reloads(key)));
        if let Some(site) = site
            && let Err(error) = Box::pin(site.reload(&loaded)).await
        {
            let error = format!("{error:#}");
            tracing::warn!(error, "can't reload the sites' settings: the old ones stay");
        }
        if !keys.is_empty() {
            tracing::warn!(keys = keys.join(", "), "changed settings need a restart");
        }
        tracing::info!(
            filter,
            "SIGHUP: reread certificates and settings, and reopened the access log"
        );
    }
}
