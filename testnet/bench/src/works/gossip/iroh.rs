//! A run of iroh-gossip, by its program in `testnet/peers`.

use anyhow::Context as _;
use serde::Deserialize;

use crate::{process, works::runs};

const PROGRAM: &str = "peer-iroh-gossip";
/// The messages in flight. The largest window counts with which no message is lost.
const MAX_WINDOW: u32 = 1024;
const MIN_WINDOW: u32 = 128;

#[derive(Debug)]
pub(in crate::works) struct Trial {
    pub(in crate::works) nodes: usize,
    pub(in crate::works) seconds: u64,
}

#[derive(Deserialize)]
pub(in crate::works) struct Sample {
    /// The messages of 64 bytes that reach all receivers in a second.
    pub(in crate::works) rate: f64,
    /// The median time in which a lone message does, in milliseconds.
    pub(in crate::works) delay: f64,
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, _: u64) -> anyhow::Result<Sample> {
        let program = process::peer(PROGRAM)
            .with_context(|| format!("run `testnet/peers/build.sh {PROGRAM}` first"))?;
        let mut window = MAX_WINDOW;
        loop {
            let Self { nodes, seconds } = self;
            let arguments = format!("--nodes={nodes} --seconds={seconds} --window={window}");
            let arguments: Vec<_> = arguments.split(' ').map(str::to_owned).collect();
            match process::output(&program, &arguments).await {
                Err(_) if window > MIN_WINDOW => window /= 2,
                result => return result,
            }
        }
    }

    fn is_peer(&self) -> bool {
        true
    }
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "delivered nothing";

    fn is_clean(&self) -> bool {
        self.rate > 0.0
    }

    fn summary(&self) -> String {
        format!("{:.0} messages/s, a lone one in {:.2} ms", self.rate, self.delay)
    }
}
