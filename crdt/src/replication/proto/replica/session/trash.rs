//! Telling a peer what this replica's trash has, and hearing what the peer's has. See rule 21 of
//! the [replica](super::super).

use aether_core::wire::Writer;

use super::Session;
use crate::{
    log::proto::{rows::Base, store::TrashedChain},
    replication::proto::{
        replica::{outbox::Outbox, space_log::SpaceLog, types::Fault},
        sync::Notice,
    },
};

/// Maximum number of chains in a report. The longest are reported.
const MAX_REPORTED: usize = 64;

#[derive(Clone, Debug, Default)]
pub(super) struct TrashReports {
    /// The trash's version and the number of access operations, as of the last report.
    told: (u64, usize),
    has_told_of_any: bool,
    theirs: Vec<TrashedChain>,
}

impl Session {
    /// Reports the trash if it has changed. Returns whether the peer knows of it now.
    pub(crate) fn report_trash<B: Base>(&mut self, log: &SpaceLog<B>, outbox: &mut Outbox) -> bool {
        if !self.may_read || self.progress.comparisons == 0 {
            return false;
        }
        let trash = log.store().trash();
        let state = (trash.version(), log.access().len());
        if self.trash.told != state {
            self.trash.told = state;
            let mut chains: Vec<_> =
                trash.chains().filter(|of| log.is_restorable(&of.tip)).collect();
            chains.sort_by_key(|chain| std::cmp::Reverse(chain.entries));
            self.trash.has_told_of_any |= !chains.is_empty();
            if self.trash.has_told_of_any {
                let mut writer = Writer::default();
                chains.iter().take(MAX_REPORTED).for_each(|chain| chain.write(&mut writer));
                outbox.tell(self.peer, Notice::Trashed { chains: writer.finish().into() });
            }
        }
        true
    }

    pub(super) fn on_trashed(&mut self, chains: &[u8]) -> Result<(), Fault> {
        let chains = TrashedChain::read_all(chains).map_err(|_| Fault::Malformed)?;
        if chains.len() > MAX_REPORTED || chains.iter().any(|chain| chain.tip.entry.number == 0) {
            return Err(Fault::Malformed);
        }
        self.trash.theirs = chains;
        Ok(())
    }

    /// Returns what the peer says that its trash has, if it is a member.
    pub(crate) fn trashed(&self) -> &[TrashedChain] {
        if self.may_read { &self.trash.theirs } else { &[] }
    }
}
