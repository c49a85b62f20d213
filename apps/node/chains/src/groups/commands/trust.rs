//! What `verify` of groups, ledgers and chains checks a proof against.

use aether_consensus::{PinnedTicket, TicketTarget};
use aether_core::wire::Reader;
use aether_light::{Checkpoint, Genesis, Header, LightError};
use aether_node_frame::terminal::{Common, Connected, Remote, output, read_ticket};
use anyhow::{Context as _, bail, ensure};

use crate::groups::{ProofFile, cli::TrustArgs};

/// What a ticket vouches for.
pub(crate) struct Trusted {
    pub(crate) genesis: Genesis,
    checkpoint: Checkpoint,
    trusts_former_validators: bool,
}

impl Trusted {
    /// Reads the ticket. One from before the start has no genesis, but the node in the data folder
    /// has checked which genesis came of it, if it took part.
    pub(crate) async fn read(common: &Common, args: TrustArgs) -> anyhow::Result<Self> {
        let mut ticket = PinnedTicket::decode(&read_ticket(args.ticket)?)?;
        if let TicketTarget::Draft(draft) = &ticket.ticket().target
            && let Ok(current) = own_ticket(common, &draft.id().to_string()).await
            && current.genesis().is_some()
        {
            output::note(
                "the ticket doesn't list the validators, so they were taken from your node",
            );
            ticket = current;
        }
        let genesis = ticket.genesis().cloned().context(
            "the ticket predates the group's start and doesn't list the validators; get a current \
             one with `aether group ticket`",
        )?;
        let checkpoint = ticket.checkpoint().clone();
        Ok(Self { genesis, checkpoint, trusts_former_validators: args.trust_former_validators })
    }

    /// Verifies a proof, and returns the header of its block.
    pub(crate) async fn check<'a>(
        &self,
        common: &Common,
        file: &'a ProofFile,
    ) -> anyhow::Result<&'a Header> {
        let unlinked = match file.verify(&self.genesis, &self.checkpoint) {
            Err(unlinked @ LightError::Unlinked { .. }) => unlinked,
            verified => return verified.context("proof verification failed"),
        };
        let header = file.proved.finality().headers.first().context("the proof has no block")?;
        match self.is_ancestor(common, *header).await {
            Ok(true) => output::note("your node's blocks link the proof to the ticket"),
            Ok(false) => bail!(
                "proof verification failed: block {} and the ticket are not both of your node's \
                 history: get a new proof from a member that you trust",
                header.height
            ),
            Err(_) if self.trusts_former_validators => output::note(&format!(
                "the proof rests on the word of the former validators of epoch {}",
                header.epoch
            )),
            Err(error) => bail!(
                "proof verification failed: {unlinked}; or verify it on a member that has the \
                 blocks since ({error}); --trust-former-validators takes the signers' word"
            ),
        }
        Ok(header)
    }

    /// Whether the headers of the node in the data folder lead from a block to one that the
    /// checkpoint names. Their hashes are checked, so the node needn't be trusted.
    async fn is_ancestor(&self, common: &Common, mut last: Header) -> anyhow::Result<bool> {
        let node = Connected::new(common, &Remote::default())?;
        let group = self.genesis.id()?;
        while last.height < self.checkpoint.height() {
            let bytes = node.client.group_headers(&group.to_string(), last.height).await?;
            ensure!(!bytes.is_empty(), "your node has no block after {}", last.height);
            let mut reader = Reader::new(&bytes);
            while reader.clone().end().is_err() {
                let child = Header::read(&mut reader)?;
                let expected = last.height.saturating_add(1);
                ensure!(child.height == expected, "your node lacks block {expected}");
                if child.parent != last.hash(&group) {
                    return Ok(false);
                }
                if self.checkpoint.names(&group, &child) {
                    return Ok(true);
                }
                last = child;
            }
        }
        Ok(false)
    }
}

async fn own_ticket(common: &Common, group: &str) -> anyhow::Result<PinnedTicket> {
    let node = Connected::new(common, &Remote::default())?;
    Ok(PinnedTicket::decode(&node.client.group_ticket(group).await?.ticket)?)
}
