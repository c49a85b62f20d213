//! Importing archive records from a local user. See rule 1 of the [module](super).

use aether_core::Time;

use super::{
    Replica,
    ingest::IngestError,
    types::{Fault, Intake, Offered, Output},
};
use crate::log::proto::{archive::Record, entry::Header, feed::Evidence, rows::Base};

impl<B: Base> Replica<B> {
    pub(super) fn offer_all(
        &mut self,
        now: Time,
        token: u64,
        records: Vec<Record>,
    ) -> Result<(), B::Error> {
        let mut offered = Offered::default();
        for (place, record) in records.into_iter().enumerate() {
            let count = match self.offer_one(now, record) {
                Ok(Some(true)) => &mut offered.taken,
                Ok(Some(false)) => &mut offered.known,
                Ok(None) => &mut offered.left,
                Err(IngestError::Rows(error)) => return Err(error),
                Err(IngestError::Fault(fault)) => {
                    offered.fault = Some((place, fault));
                    break;
                }
            };
            *count += 1;
        }
        self.batch.offered.push((token, offered));
        Ok(())
    }

    /// Imports a record. Returns whether it is new, or `None` if it was rejected.
    fn offer_one(
        &mut self,
        now: Time,
        record: Record,
    ) -> Result<Option<bool>, IngestError<B::Error>> {
        match record {
            Record::Entry { header, payload } => {
                match self.stage_or_offer(now, &header, payload)? {
                    Intake::Accepted(id, placed) if placed.is_kept() => {
                        self.batch.foreign = true;
                        // If this entry belongs to a local feed, the disk is an old copy, so stop
                        // writing to that feed.
                        self.retire_stale(id.feed);
                        Ok(Some(true))
                    }
                    // The entry is retained once its chain is complete.
                    Intake::Staged => Ok(Some(true)),
                    Intake::Known(_) => Ok(Some(false)),
                    Intake::Accepted(..) | Intake::Rejected | Intake::Early => Ok(None),
                }
            }
            Record::Evidence { first, second } => {
                let feed = Header::decode(&first).map_err(|_| Fault::Malformed)?.feed();
                let known = |replica: &Self| -> Option<Option<Evidence>> {
                    Some(replica.store.known(&feed)?.feed().evidence())
                };
                let before = known(self);
                self.on_evidence(&first, &second)?;
                Ok(before.map(|before| known(self) != Some(before)))
            }
            // The credential is only cached here. It is stored with the next entry, if that entry
            // needs it.
            Record::Credential { header } => self.on_credential(&header).map(|()| Some(false)),
        }
    }

    fn stage_or_offer(
        &mut self,
        now: Time,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Result<Intake, IngestError<B::Error>> {
        self.hold_if_revoked(now, header, &payload);
        match self.awaited_header(header) {
            Some(header) => self.stage(header, payload),
            None => self.offer(now, header, payload),
        }
    }

    /// Reports the outcomes of imports to the local user.
    pub(super) fn emit_offered(&mut self, offered: Vec<(u64, Offered)>) {
        let offered = offered.into_iter();
        self.outputs.extend(offered.map(|(token, offered)| Output::Offered { token, offered }));
    }
}
