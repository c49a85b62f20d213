//! A sealed-bid auction on a ledger run by four nodes: `cargo run --bin auction`.
//!
//! Bids are submitted as hashes and revealed once all are in, so no bidder can react to another.
//! The highest bidder wins and pays the second-highest bid (Vickrey, 1961). Each bidder leaves a
//! deposit, which is forfeited to the seller unless the exact bid is revealed.

use std::collections::BTreeMap;

use aether_core::Domain;
use aether_ledger::{Address, Application, Cluster, Event, Host, Overdraft, Setup, Testbed};
use anyhow::Context as _;
use serde::{Deserialize, Serialize};

const BID: Domain = Domain::new("aether 2026-12 example auction bid v1");
/// How long bidders have to reveal their bids after bidding stops, in milliseconds.
const REVEAL_PERIOD: u64 = 3_600_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Call {
    /// Offers an item for sale.
    Offer { thing: String },
    /// Places a sealed bid: its hash, and a deposit that caps its amount.
    Bid { thing: String, sealed: [u8; 32], deposit: u64 },
    /// Stops the bidding. Only the seller may call this.
    Stop { thing: String },
    /// Reveals a bid.
    Show { thing: String, coins: u64, salt: [u8; 16] },
    /// Sells to the highest bidder, once all bids are revealed or the deadline has passed.
    Close { thing: String },
}

#[derive(Debug, Serialize, Deserialize)]
struct Sale {
    seller: Address,
    /// The deadline for revealing bids, set when bidding stops.
    until: Option<u64>,
    bids: BTreeMap<Address, Bid>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Bid {
    sealed: [u8; 32],
    deposit: u64,
    shown: Option<u64>,
}

/// The outcome of a sale.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sold {
    to: Option<Address>,
    price: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error("the item is not for sale, or is already on offer")]
    Sale,
    #[error("call not allowed at this stage of the auction, or for this sender")]
    Turn,
    #[error("the revealed bid does not match the sealed bid")]
    Cheat,
    #[error(transparent)]
    Coins(#[from] Overdraft),
}

fn seal(bidder: &Address, coins: u64, salt: &[u8; 16]) -> [u8; 32] {
    *BID.hash(&[bidder.as_bytes(), &coins.to_be_bytes()[..], salt].concat()).as_bytes()
}

struct Auction;

impl Application for Auction {
    type Call = Call;
    type Error = Refusal;

    fn execute(&self, call: Call, host: &mut Host<'_>) -> Result<(), Refusal> {
        let (Call::Offer { thing }
        | Call::Bid { thing, .. }
        | Call::Stop { thing }
        | Call::Show { thing, .. }
        | Call::Close { thing }) = &call;
        let (sender, now) = (*host.sender(), host.block().time);
        let row = [b"sale ", thing.as_bytes()].concat();
        let sale: Option<Sale> = host.read(&row);
        if let Call::Offer { .. } = call {
            if sale.is_some() {
                return Err(Refusal::Sale);
            }
            host.write(&row, &Sale { seller: sender, until: None, bids: BTreeMap::new() });
            return Ok(());
        }
        let mut sale = sale.ok_or(Refusal::Sale)?;
        match call {
            Call::Bid { sealed, deposit, .. } => {
                if sale.until.is_some() || sale.bids.contains_key(&sender) {
                    return Err(Refusal::Turn);
                }
                host.pay(&sender, &Address::of_application("auction"), deposit)?;
                sale.bids.insert(sender, Bid { sealed, deposit, shown: None });
            }
            Call::Stop { .. } if sender == sale.seller && sale.until.is_none() => {
                sale.until = Some(now + REVEAL_PERIOD);
            }
            Call::Show { coins, salt, .. } if sale.until.is_some_and(|until| now < until) => {
                let bid = sale.bids.get_mut(&sender).ok_or(Refusal::Turn)?;
                if bid.sealed != seal(&sender, coins, &salt) || coins > bid.deposit {
                    return Err(Refusal::Cheat);
                }
                bid.shown = Some(coins);
            }
            Call::Close { ref thing } => return close(host, thing, &sale),
            _ => return Err(Refusal::Turn),
        }
        host.write(&row, &sale);
        Ok(())
    }
}

fn close(host: &mut Host<'_>, thing: &str, sale: &Sale) -> Result<(), Refusal> {
    let is_over = |until| until <= host.block().time;
    let all_shown = sale.bids.values().all(|bid| bid.shown.is_some());
    if !sale.until.is_some_and(|until| all_shown || is_over(until)) {
        return Err(Refusal::Turn);
    }
    let shown = sale.bids.iter().filter_map(|(bidder, bid)| Some((bid.shown?, *bidder)));
    let mut shown: Vec<(u64, Address)> = shown.collect();
    shown.sort_unstable();
    let winner = shown.pop();
    // A sole bidder pays their own bid.
    let price = shown.last().or(winner.as_ref()).map_or(0, |(coins, _)| *coins);
    let pot = Address::of_application("auction");
    for (bidder, bid) in &sale.bids {
        let back = match winner {
            _ if bid.shown.is_none() => 0,
            Some((_, to)) if to == *bidder => bid.deposit - price,
            _ => bid.deposit,
        };
        host.pay(&pot, bidder, back)?;
        host.pay(&pot, &sale.seller, bid.deposit - back)?;
    }
    host.remove(&[b"sale ", thing.as_bytes()].concat());
    let sold = Sold { to: winner.map(|(_, to)| to), price };
    host.write(&[b"sold ", thing.as_bytes()].concat(), &sold);
    host.emit(b"sold", &sold);
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (names, thing) = (["the seller", "Ada", "Bo", "Cy"], "a lighthouse".to_owned());
    let setup = (0..4).fold(Setup::new(), |setup, user| setup.fund(Testbed::address(user), 100));
    let cluster = Cluster::start(|| Auction, 4, setup).await?;
    let mut people = [0, 1, 2, 3].map(|who| cluster.wallet(who, who as u64));
    people[0].call(&Call::Offer { thing: thing.clone() }).await?;
    // One salt per bidder. A real application would generate them at random.
    let bids = [(1, 40, [4; 16]), (2, 70, [7; 16]), (3, 55, [5; 16])];
    for (who, coins, salt) in bids {
        let sealed = seal(&people[who].address(), coins, &salt);
        people[who].call(&Call::Bid { thing: thing.clone(), sealed, deposit: 80 }).await?;
        println!("{} bids {:02x}{:02x}…", names[who], sealed[0], sealed[1]);
    }
    people[0].call(&Call::Stop { thing: thing.clone() }).await?;
    for (who, coins, salt) in bids {
        let show = |coins| Call::Show { thing: thing.clone(), coins, salt };
        if let Err(refused) = people[who].call(&show(coins - 10)).await {
            println!("{} claims to have bid {}: {refused}", names[who], coins - 10);
        }
        people[who].call(&show(coins)).await?;
        println!("{} reveals a bid of {coins}", names[who]);
    }
    people[0].call(&Call::Close { thing }).await?;
    let sold = people[0].group().query(|ledger, view| ledger.newest(view, b"sold", None, 1));
    let sold: Option<Sold> = sold.await?.first().and_then(Event::read);
    let Sold { to, price } = sold.context("the auction ended without a sale")?;
    let winner = people.iter().position(|person| Some(person.address()) == to);
    println!("sold to {} for {price}", winner.map_or("nobody", |who| names[who]));
    cluster.shutdown().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use aether_ledger::{Refused, Sandbox};

    use super::*;

    #[test]
    fn who_does_not_show_its_bid_loses_its_deposit() {
        let mut chain = Sandbox::new(Auction, [0, 100, 100, 100]);
        let thing = || "a lighthouse".to_owned();
        let keys = [0, 1, 2, 3].map(|who| chain.key(who));
        chain.call(&keys[0], &Call::Offer { thing: thing() }).unwrap();
        for (who, coins) in [(1, 30), (2, 50), (3, 90)] {
            let sealed = seal(&chain.address(who), coins, &[0; 16]);
            let bid = Call::Bid { thing: thing(), sealed, deposit: 90 };
            chain.call(&keys[usize::try_from(who).unwrap()], &bid).unwrap();
        }
        chain.call(&keys[0], &Call::Stop { thing: thing() }).unwrap();
        let show = |coins| Call::Show { thing: thing(), coins, salt: [0; 16] };
        let cheat = Err(Refused::Application(Refusal::Cheat));
        assert_eq!(
            chain.call(&keys[1], &show(51)),
            cheat,
            "a bid can't change once another is revealed"
        );
        chain.call(&keys[1], &show(30)).unwrap();
        chain.call(&keys[2], &show(50)).unwrap();
        let close = Call::Close { thing: thing() };
        let early = Err(Refused::Application(Refusal::Turn));
        assert_eq!(chain.call(&keys[2], &close), early, "one bid is not revealed yet");
        chain.pass(std::time::Duration::from_millis(REVEAL_PERIOD));
        chain.call(&keys[2], &close).unwrap();
        let sold = Sold { to: Some(chain.address(2)), price: 30 };
        assert_eq!(chain.read(b"sold a lighthouse"), Some(sold));
        let coins = [0, 1, 2, 3].map(|who| chain.account(&chain.address(who)).coins);
        assert_eq!(coins, [120, 100, 70, 10]);
    }
}
