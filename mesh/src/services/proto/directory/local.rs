//! Local instances, and the timing of their announcements.
//!
//! Rules 2 and 4 of the [directory](super).

use std::collections::BTreeMap;

use aether_core::{Time, backoff::Backoff};

use super::{
    Announcement, Config, Directory, Health, Instance, Load, Output, Refusal, SLOW_REFRESH,
    announcement::check_fits,
};

#[derive(Debug, Default)]
pub(super) struct LocalInstances {
    instances: BTreeMap<String, BTreeMap<u64, Instance>>,
    /// The last announcement and its signing time.
    pub(super) announced: Option<(Announcement, Time)>,
    refresh: Time,
    /// The refreshes in a row for which there was no other reason than time.
    quiet_refreshes: u32,
    stopped: bool,
}

impl LocalInstances {
    pub(super) fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.instances.values().flat_map(BTreeMap::values)
    }

    pub(super) fn instances_of<'a>(
        &'a self,
        service: &str,
    ) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.instances.get(service).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the time at which the next announcement is due.
    pub(super) fn timeout(&self, config: &Config) -> Option<Time> {
        let (announced, at) = self.announced.as_ref()?;
        let refresh = (!announced.instances.is_empty()).then_some(self.refresh);
        let load = self.has_load_drifted().then(|| *at + config.load_interval);
        refresh.into_iter().chain(load).min()
    }

    pub(super) fn refresh_by(&mut self, due: Time) {
        self.refresh = self.refresh.min(due);
        self.quiet_refreshes = 0;
    }

    fn get_mut(&mut self, service: &str, id: u64) -> Option<&mut Instance> {
        self.instances.get_mut(service)?.get_mut(&id)
    }

    /// Whether any load differs from the announced one by more than a quarter.
    fn has_load_drifted(&self) -> bool {
        let announced = self.announced.iter().flat_map(|(announced, _)| &announced.instances);
        // The local and the announced list contain the same instances, both sorted by service and
        // id.
        self.instances()
            .zip(announced)
            .any(|(own, announced)| own.load.is_far_from(&announced.load))
    }
}

impl Directory {
    pub(super) fn serve(&mut self, instance: Instance) {
        let (service, id) = (instance.service.clone(), instance.id);
        let known = self.local.get_mut(&service, id).map(|known| known.clone());
        if known.as_ref().is_some_and(|known| known.eq_except_load(&instance)) {
            self.on_load(service, id, instance.load);
            return;
        }
        let others = self.local.instances().filter(|other| other.key() != instance.key());
        let fits = check_fits(others.chain([&instance])).map_err(Refusal::from);
        let fits = if self.local.stopped { Err(Refusal::Stopped) } else { fits };
        if let Err(reason) = fits {
            self.outputs.push_back(Output::Refused { service, id, reason });
            return;
        }
        if !self.local.instances.contains_key(&service) {
            self.outputs.push_back(Output::Provide { service: service.clone() });
        }
        self.local.instances.entry(service.clone()).or_default().insert(id, instance);
        self.announce();
        self.outputs.push_back(Output::Changed { service });
    }

    pub(super) fn on_load(&mut self, service: String, id: u64, load: Load) {
        if let Some(instance) = self.local.get_mut(&service, id) {
            instance.load = load;
            self.announce_if_due();
        }
    }

    pub(super) fn end(&mut self, service: String, id: u64) {
        let Some(instances) = self.local.instances.get_mut(&service) else { return };
        if instances.remove(&id).is_none() {
            return;
        }
        if instances.is_empty() {
            self.local.instances.remove(&service);
            self.outputs.push_back(Output::StopProviding { service: service.clone() });
        }
        self.announce();
        self.outputs.push_back(Output::Changed { service });
    }

    pub(super) fn drain(&mut self) {
        let mut changed = Vec::new();
        for (service, instances) in &mut self.local.instances {
            let serving = instances.values_mut().filter(|each| each.health != Health::Draining);
            if serving.map(|instance| instance.health = Health::Draining).count() > 0 {
                changed.push(Output::Changed { service: service.clone() });
            }
        }
        if !changed.is_empty() {
            self.announce();
            self.outputs.extend(changed);
        }
    }

    pub(super) fn stop(&mut self) {
        self.local.stopped = true;
        let services = std::mem::take(&mut self.local.instances);
        if services.is_empty() {
            return;
        }
        self.announce();
        for service in services.into_keys() {
            self.outputs.push_back(Output::StopProviding { service: service.clone() });
            self.outputs.push_back(Output::Changed { service });
        }
    }

    pub(super) fn announce_if_due(&mut self) {
        if self.local.timeout(&self.config).is_some_and(|due| due <= self.now) {
            self.announce();
        }
    }

    fn announce(&mut self) {
        let revision = self.local.announced.as_ref().map_or(1, |(last, _)| last.revision + 1);
        let version = (self.incarnation, revision, self.wall);
        let instances = self.local.instances().cloned().collect();
        let announcement = Announcement::sign(&self.key, &self.mesh, version, instances);
        let announcement =
            announcement.expect("instances were checked against the limits when added");
        self.outputs.push_back(Output::Announce(announcement.bytes().clone()));
        self.local.announced = Some((announcement, self.now));
        let is_quiet = self.now >= self.local.refresh && self.relies_on_members();
        let count = if is_quiet { self.local.quiet_refreshes.saturating_add(1) } else { 0 };
        let refresh = self.config.refresh;
        let wait = Backoff::new(refresh, SLOW_REFRESH.max(refresh)).nth(count);
        self.local.quiet_refreshes = count;
        self.local.refresh = self.now + self.jittered(wait);
    }
}
