//! Linking proofs of ended epochs to the blocks that tickets name.

use aether_light::{Finality, Header};

use super::{handle::Group, task::requests::Request};
use crate::{error::SubmitError, execution::machine::StateMachine};

impl<S: StateMachine> Group<S> {
    /// Returns the headers of the next few blocks above a height that this member has stored.
    ///
    /// # Errors
    /// The blocks can't be read, or the member stopped.
    pub async fn headers(&self, after: u64) -> Result<Vec<Header>, SubmitError> {
        self.member.headers(after).await
    }

    /// Extends a proof's headers to the end of their epoch, so that it also verifies against a
    /// [checkpoint](aether_light::LightClient::with_checkpoint) that names that end.
    ///
    /// Changes nothing if the epoch goes on, if this member lacks the blocks, or if they are more
    /// than [`Finality::MAX_HEADERS`].
    ///
    /// # Errors
    /// The blocks can't be read, or the member stopped.
    pub async fn link(&self, finality: &mut Finality) -> Result<(), SubmitError> {
        let Some(&first) = finality.headers.first() else { return Ok(()) };
        let handovers = self.handovers().await?;
        let Some(end) = handovers.iter().find(|end| end.header.epoch == first.epoch) else {
            return Ok(());
        };
        // A recovery has no signatures, but its parent has.
        let height = end.header.height - u64::from(end.finalization.is_unsigned());
        if height <= first.height || height - first.height >= Finality::MAX_HEADERS as u64 {
            return Ok(());
        }
        let mut headers = vec![first];
        while let Some(&last) = headers.last().filter(|last| last.height < height) {
            let next = self.headers(last.height).await?;
            if next.first().is_none_or(|child| child.parent != last.hash(&self.id())) {
                return Ok(());
            }
            headers.extend(next.into_iter().take_while(|header| header.height <= height));
        }
        let signed = self.member.request(|reply| Request::Finality { height, reply }).await??;
        if let Some(signed) = signed.filter(|signed| signed.headers.last() == headers.last()) {
            *finality = Finality { headers, finalization: signed.finalization };
        }
        Ok(())
    }
}
