//! The members of a store or a broker: waiting for them, and showing them.

use std::time::Duration;

use aether_mesh::PeerId;

use crate::{api::KvMember, cli::TimedOut, output};

pub(super) struct Voters<'a> {
    /// The command that has `recover` and `quota` for them.
    pub(super) command: &'static str,
    pub(super) members: &'a [KvMember],
    pub(super) wanted: u8,
    /// Why this node's member has stopped.
    pub(super) error: Option<&'a str>,
    /// The size, and the quota.
    pub(super) fill: (u64, u64),
}

impl Voters<'_> {
    fn voters(&self) -> impl Iterator<Item = &KvMember> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// Whether this node has the place that it will keep.
    fn is_settled(&self) -> bool {
        let is_complete = self.voters().count() >= self.wanted.into();
        self.error.is_some()
            || self.members.iter().any(|it| it.is_self && (it.is_voter || is_complete))
    }

    /// Returns a line on how they are doing.
    pub(super) fn condition(&self) -> String {
        let (all, up) = (self.voters().count(), self.voters().filter(|it| it.is_up).count());
        let Self { command, wanted, fill: (size, quota), .. } = *self;
        match self.error {
            Some(error) => format!("stopped on this node: {}", output::sanitize(error)),
            None if all == 0 => "joining".to_owned(),
            None if !self.voters().any(|it| it.is_leader) => format!(
                "no leader: {up} of {all} voters are up, and it takes {}; if their data is gone, \
                 see `aether {command} recover`",
                all / 2 + 1
            ),
            None if size > quota / 16 * 15 => {
                format!("nearly full: delete some of it, or see `aether {command} quota`")
            }
            None if all < wanted.into() => {
                format!("works, with {all} of {wanted} voters: more nodes should join")
            }
            None => format!("works, {up} of {all} voters up"),
        }
    }

    /// Returns each member's role and description.
    pub(super) fn lines<'a>(&self) -> Vec<(&'a str, String)> {
        let line = |it: &KvMember| {
            let notes =
                [(it.is_leader, ", leader"), (it.is_self, ", this node"), (!it.is_up, ", down")];
            let notes: String = notes.iter().filter(|(holds, _)| *holds).map(|it| it.1).collect();
            (if it.is_voter { "voter" } else { "learner" }, format!("{}{notes}", it.peer))
        };
        self.members.iter().map(line).collect()
    }
}

/// Waits until a node that joins has caught up, and then has it replace a member.
pub(super) async fn settle<T>(
    (status, voters): (impl AsyncFn() -> anyhow::Result<T>, fn(&T) -> Voters<'_>),
    (replace, remove): (Option<PeerId>, impl AsyncFn(PeerId) -> anyhow::Result<()>),
    timeout: Duration,
) -> anyhow::Result<T> {
    let settled = async || loop {
        let status = status().await?;
        if voters(&status).is_settled() {
            return anyhow::Ok(status);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let join = async {
        let status = settled().await?;
        // The leader replaces this node's former self without being asked.
        let own = voters(&status).members.iter().find(|it| it.is_self).map(|it| it.peer);
        let Some(peer) = replace.filter(|peer| Some(*peer) != own) else { return Ok(status) };
        remove(peer).await?;
        settled().await
    };
    let late = "the node has not caught up yet, and keeps trying; joining needs a majority of the \
                voters, and one of the members that the ticket names";
    tokio::time::timeout(timeout, join).await.map_err(|_| TimedOut(late.to_owned()))?
}
