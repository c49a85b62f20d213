//! `aether ledger`, and the routes behind it.

mod endpoint;
mod fees;
mod late;
mod lifecycle;
mod payments;
mod recovery;
mod strict;

use std::{path::Path, process::Stdio};

use aether_core::SecretKey;
use aether_ledger::{Address, GenesisConfig, Signers, tokens::Call};
use aether_node_api::{
    client::Client,
    ledgers::{LedgerAccount, LedgerPayment, LedgerStanding, LedgerTransaction},
};
use futures::StreamExt as _;
use serde_json::Value;

use crate::support::{
    Node, Running, aether, events_until, failure, http, output, read_line, soon, stderr, stdout,
    until,
};

fn run(node: &Node, arguments: &[&str]) -> std::process::Output {
    output(node.aether(&[&["ledger"], arguments].concat()).env("AETHER_PASSWORD", "tea"))
}

fn done(node: &Node, arguments: &[&str]) -> String {
    let done = run(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

/// Founds a lenient ledger as `init` would found a new one with these flags. Returns its ticket.
async fn init_lenient(node: &Node, name: &str, flags: &[&str]) -> String {
    done(node, &[&["init", "template"], flags].concat());
    let lenient = |bytes: &[u8]| GenesisConfig::decode(bytes).expect("a ledger").encode_lenient();
    crate::stored_forms::found_copy(node, name, lenient).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn coins_and_tokens_change_hands_and_anybody_can_check_it() {
    let node = Node::start("ledger", &[]).await;
    let none = failure(&run(&node, &["init", "coins", "--fund", "main=100"]), 1);
    assert!(none.contains("keys new main"), "{none}");
    let main = done(&node, &["keys", "new"]);
    let ada = done(&node, &["keys", "new", "ada"]);
    assert!(failure(&run(&node, &["keys", "new", "ada"]), 1).contains("already"));
    let keys = done(&node, &["keys", "list"]);
    assert!(keys.contains(&main) && keys.contains(&ada), "{keys}");
    let fund = ["--fund", "main=100", "--fund", &format!("{main}=50"), "--fee", "1"];
    let init = ["init", "coins", "--validators", "1", "--governor", "main"];
    let ticket = done(&node, &[&init[..], &fund].concat());
    assert_eq!(done(&node, &["balance", "coins"]), "150");

    let paid = done(&node, &["send", "coins", "ada", "40"]);
    assert_eq!(done(&node, &["balance", "coins", "ada"]), "40");
    assert!(done(&node, &["tx", "coins", &paid]).starts_with("final in block"));
    let known = node.client.ledger_transaction("coins", &paid.parse().map(id).unwrap()).await;
    let LedgerTransaction { standing, .. } = known.unwrap();
    assert!(matches!(standing, LedgerStanding::Final { .. }), "{standing:?}");
    let poor = failure(&run(&node, &["send", "coins", "main", "40", "--from", "ada"]), 1);
    assert!(poor.contains("39 coins, and 40 are needed"), "{poor}");
    let mistyped = main.replace("aeth1", "aeth1q");
    let wrong = failure(&run(&node, &["send", "coins", &mistyped, "1"]), 1);
    assert!(wrong.contains("wrong checksum"), "{wrong}");
    let locked = output(
        node.aether(&["ledger", "send", "coins", "ada", "1"]).env("AETHER_PASSWORD", "coffee"),
    );
    assert!(failure(&locked, 1).contains("wrong password"));

    done(&node, &["call", "coins", r#"{"issue": {"token": "TEA", "amount": 9}}"#]);
    done(&node, &["send", "coins", "ada", "2", "--of", "TEA"]);
    let account = done(&node, &["balance", "coins", "ada", "-o", "json"]);
    let account: LedgerAccount = serde_json::from_str(&account).unwrap();
    assert_eq!((account.coins, account.nonce), (40, 0));
    assert_eq!(account.tokens.into_values().collect::<Vec<_>>(), [2]);
    let history = done(&node, &["history", "coins", "ada", "-o", "json"]);
    let payments: Vec<LedgerPayment> =
        history.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let amounts: Vec<_> = payments.iter().map(|it| (it.amount, it.token.is_some())).collect();
    assert_eq!(amounts, [(2, true), (40, false)], "newest first");

    let upgrade = r#"{"upgrade": {"rules": 2, "height": 1000000}}"#;
    let other = failure(&run(&node, &["call", "coins", upgrade, "--from", "ada"]), 1);
    assert!(other.contains("only the ledger's governor"), "{other}");
    done(&node, &["call", "coins", upgrade]);

    // The ticket suffices to verify an account's balance.
    done(&node, &["prove", "coins", "ada", "ada.proof"]);
    let proved = done(&node, &["verify", "ada.proof", "--ticket", &ticket]);
    assert!(proved.contains("40 coins") && proved.contains(&ada), "{proved}");
    done(&node, &["prove", "coins", &paid, "paid.proof"]);
    let proved = done(&node, &["verify", "paid.proof", "--ticket", &ticket, "-o", "json"]);
    let proved: Value = serde_json::from_str(&proved).unwrap();
    assert_eq!((&proved["transaction"], proved["final_in"].is_u64()), (&paid.into(), true));
    let validators = done(&node, &["validators", "coins"]);
    assert!(validators.contains("100 %"), "{validators}");
    let group = output(&mut node.aether(&["group", "get", "coins", "tea"]));
    assert!(failure(&group, 1).contains("is a ledger"));
    let table = done(&node, &["status", "coins"]);
    assert!(table.contains("1, plus 0 per byte"), "{table}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_has_coins_at_stake_votes() {
    let one = Node::start("stakes", &[]).await;
    let seed = one.client.status().await.expect("it runs").addresses[0].to_string();
    let two = Node::start("stakes", &["--seed", &seed]).await;
    done(&one, &["keys", "new"]);
    let ada = done(&two, &["keys", "new", "ada"]);
    let fund = ["--fund", "main=100", "--fund", &format!("{ada}=50")];
    let staking = ["--staked-by", "main", "--least-stake", "10", "--term", "0s"];
    let ticket = done(&one, &[&["init", "coins"], &fund[..], &staking].concat());
    done(&one, &["stake", "coins", "40"]);
    assert_eq!(done(&one, &["balance", "coins"]), "60");
    // This stake is rejected, because the quorum would then depend on a node that hasn't joined.
    let other = two.client.status().await.expect("it runs").peer.to_string();
    let halts = failure(&run(&one, &["stake", "coins", "50", "--node", &other]), 1);
    assert!(halts.contains("would halt the group"), "{halts}");
    let joined = output(&mut two.aether(&["group", "join", &ticket]));
    assert!(joined.status.success(), "{joined:?}");
    let few = failure(&run(&two, &["stake", "coins", "9", "--from", "ada"]), 1);
    assert!(few.contains("needs at least 10 coins"), "{few}");
    done(&two, &["stake", "coins", "20", "--from", "ada"]);
    let voters = async || one.client.ledger("coins").await.unwrap().validators.len();
    soon("another votes", async {
        while voters().await < 2 {
            // Produce blocks until the new validator set takes effect.
            done(&one, &["send", "coins", "main", "1"]);
        }
    })
    .await;
    done(&two, &["unstake", "coins", "--from", "ada"]);
    soon("it votes no more", async {
        while voters().await > 1 {
            done(&one, &["send", "coins", "main", "1"]);
        }
    })
    .await;
    done(&two, &["redeem", "coins", "--from", "ada"]);
    assert_eq!(done(&one, &["balance", "coins", &ada]), "50");
    let all = done(&one, &["export", "coins"]);
    let first: Value = serde_json::from_str(all.lines().next().unwrap()).unwrap();
    assert_eq!((&first["call"]["stake"]["coins"], &first["done"]), (&40.into(), &true.into()));
    assert!(all.lines().last().unwrap().contains("redeem"), "{all}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stake_for_another_member_is_accepted_unless_a_quorum_would_be_missing() {
    let (one, mut two) = Node::pair("stakes for others").await;
    done(&one, &["keys", "new"]);
    let ticket = done(&one, &["init", "coins", "--fund", "main=500", "--staked-by", "main"]);
    assert!(output(&mut two.aether(&["group", "join", &ticket])).status.success());
    assert!(
        output(&mut two.aether(&["group", "status", "coins", "--wait", "60s"])).status.success()
    );
    let other = two.client.status().await.expect("it runs").peer.to_string();
    let stake = ["stake", "coins", "100", "--node", &other, "--id", "first"];
    // After the first stake, a quorum needs the new validator's vote. After the second stake, it no
    // longer does.
    done(&one, &stake);
    done(&one, &["stake", "coins", "300", "--deadline", "60s"]);
    soon("another votes", async {
        while one
            .client
            .group_members("coins")
            .await
            .unwrap()
            .members
            .iter()
            .map(|it| it.stake)
            .sum::<u64>()
            < 401
        {
            done(&one, &["send", "coins", "main", "1"]);
        }
    })
    .await;
    two.program.signal("KILL");
    two.program.ended().await;
    until("the link to end", || async {
        one.client
            .group_members("coins")
            .await
            .unwrap()
            .members
            .iter()
            .all(|it| it.is_self || !it.is_linked)
    })
    .await;
    for change in [&["unstake", "coins"][..], &stake[..5]] {
        let halts = failure(&run(&one, change), 1);
        assert!(halts.contains("would halt the group"), "{halts}");
    }
    // Repeating an earlier request succeeds, because an error would suggest that the request had no
    // effect.
    done(&one, &stake);
    assert_eq!(done(&one, &["balance", "coins"]), "100");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ledger_begins_with_hundreds_of_accounts_and_says_when_there_are_too_many() {
    let node = Node::start("many accounts", &[]).await;
    let init = |count: u16| {
        let fund = (0..count).flat_map(|n| {
            let key = SecretKey::from_bytes(*aether_core::BlobId::of(&n.to_be_bytes()).as_bytes());
            ["--fund".to_owned(), format!("{}=1000", Signers::one(key.public()).address())]
        });
        output(node.aether(&["ledger", "init", "coins", "--validators", "1"]).args(fund))
    };
    let refused = failure(&init(1000), 1);
    assert!(refused.contains("too many initial accounts: 1000,"), "{refused}");
    assert!(refused.contains("fund one account"), "{refused}");
    let founded = init(350);
    assert!(founded.status.success(), "{}", stderr(&founded));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_keep_a_ledger_and_go_on_after_a_restart() {
    let mut one = Node::start("ledger of two", &[]).await;
    let seed = one.client.status().await.expect("it runs").addresses[0].to_string();
    let two = Node::start("ledger of two", &["--seed", &seed]).await;
    let ada = done(&two, &["keys", "new", "ada"]);
    let fund = format!("{ada}=10");
    let ticket = done(&one, &["init", "coins", "--validators", "2", "--fund", &fund]);
    let joined = output(&mut two.aether(&["group", "join", &ticket]));
    assert!(joined.status.success(), "{}", stderr(&joined));
    for node in [&one, &two] {
        let begun = output(&mut node.aether(&["group", "status", "coins", "--wait", "60s"]));
        assert!(begun.status.success(), "{}", stderr(&begun));
    }
    let to = done(&one, &["keys", "new"]);
    done(&two, &["send", "coins", &to, "3", "--from", "ada", "--deadline", "60s"]);
    assert_eq!(done(&one, &["balance", "coins", "--deadline", "60s"]), "3");
    one.program.signal("KILL");
    one.program.ended().await;
    // Without a quorum nothing gets signed, so the payment definitely isn't made.
    let pay = ["send", "coins", &to, "4", "--from", "ada", "--deadline"];
    let alone = failure(&run(&two, &[&pay[..], &["1s"]].concat()), 1);
    assert!(alone.contains("transaction not submitted"), "{alone}");
    std::fs::remove_file(crate::support::data(one.home.path()).join("api.json")).unwrap();
    let one = Node::start_in(one.home, "ledger of two", &["--seed", &seed]).await;
    done(&two, &["send", "coins", &to, "4", "--from", "ada", "--deadline", "60s"]);
    assert_eq!(done(&one, &["balance", "coins", "--deadline", "60s"]), "7");
}

fn id(hash: aether_core::Hash) -> aether_ledger::TransactionId {
    aether_ledger::TransactionId(hash)
}

/// Starts a development ledger in a folder under `home`.
async fn dev_ledger(home: &Path, more: &[&str]) -> (Running, Value) {
    let mut command = aether(home);
    command.args(["ledger", "dev", "--api", "127.0.0.1:0", "-o", "json"]).args(more);
    let mut program = Running::start(command.stdout(Stdio::piped()));
    let (line, _) = read_line(program.lines()).await;
    (program, serde_json::from_str(&line).expect("it tells how it is used"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_ledger_to_play_with_is_the_same_for_a_seed_and_goes_on_where_it_is_kept() {
    let home = tempfile::tempdir().unwrap();
    let (mut program, printed) =
        dev_ledger(home.path(), &["--data", "kept", "--accounts", "2"]).await;
    let names: Vec<_> =
        printed["accounts"].as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert_eq!(names, ["alice", "bob"]);
    let ask = |arguments: &[&str]| {
        let mut command = aether(home.path());
        command.env("AETHER_DATA", "kept").env("AETHER_PASSWORD", "dev");
        output(command.arg("ledger").args(arguments))
    };
    let paid = ask(&["send", "dev", "bob", "5", "--from", "alice"]);
    assert!(paid.status.success(), "{}", stderr(&paid));
    program.signal("INT");
    assert!(program.ended().await.success());

    let (mut program, again) =
        dev_ledger(home.path(), &["--data", "kept", "--accounts", "2"]).await;
    assert_eq!(again["ledger"], printed["ledger"]);
    assert_eq!(stdout(&ask(&["balance", "dev", "bob"])).trim(), "1000005");
    program.signal("INT");
    assert!(program.ended().await.success());
    let mut other = aether(home.path());
    other.args(["ledger", "dev", "--data", "kept", "--seed", "other"]);
    assert!(failure(&output(&mut other), 1).contains("another node or --seed"));

    let (_elsewhere, other) = dev_ledger(home.path(), &["--seed", "other"]).await;
    assert_ne!(other["ledger"], printed["ledger"]);
    assert_ne!(other["accounts"][0]["address"], printed["accounts"][0]["address"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn a_key_elsewhere_signs_and_a_faucet_gives_once_in_a_while() {
    let home = tempfile::tempdir().unwrap();
    let (_program, printed) = dev_ledger(home.path(), &["--data", "kept"]).await;
    let command = |arguments: &[&str]| {
        let mut command = aether(home.path());
        command.env("AETHER_DATA", "kept").env("AETHER_PASSWORD", "dev");
        command.arg("ledger").args(arguments);
        command
    };
    let ask = |arguments: &[&str]| output(&mut command(arguments));
    let program = env!("CARGO_BIN_EXE_aether");
    let signer = format!("'{program}' ledger keys sign carol");
    let sent = ask(&["send", "dev", "bob", "5", "--signer", &signer]);
    assert!(sent.status.success(), "{}", stderr(&sent));
    assert!(stderr(&sent).contains("signed for the ledger"), "{}", stderr(&sent));
    assert_eq!(stdout(&ask(&["balance", "dev", "carol"])).trim(), "999995");
    let none = ask(&["send", "dev", "bob", "5", "--signer", "echo tea"]);
    assert!(failure(&none, 1).contains("invalid greeting from signer"));
    // The signer exits, but leaves a background process that keeps its stdout open until its stdin
    // closes.
    let gone =
        ask(&["send", "dev", "bob", "5", "--signer", "exec 3<&0; { read line <&3; } & exit"]);
    assert!(failure(&gone, 1).contains("exited without sending its key"));

    let listen = ["--from", "alice", "--give", "7", "--listen", "127.0.0.1:0", "-o", "json"];
    let mut faucet = command(&[&["faucet", "dev"], &listen[..]].concat());
    let mut faucet = Running::start(faucet.stdout(Stdio::piped()));
    let (line, _) = read_line(faucet.lines()).await;
    let url = serde_json::from_str::<Value>(&line).unwrap()["url"].as_str().unwrap().to_owned();
    let http = reqwest::Client::new();
    let get = async |body: String| {
        let answer = http.post(&url).body(body).send().await.unwrap();
        (answer.status().as_u16(), answer.text().await.unwrap())
    };
    let bob = printed["accounts"][1]["address"].as_str().unwrap();
    assert_eq!(get("aeth1tea".to_owned()).await.0, 400);
    let given = get(format!("to={bob}\r\n")).await;
    assert!(given.0 == 200 && given.1.contains("7 coins"), "{given:?}");
    assert_eq!(get(bob.to_owned()).await.0, 429);
    assert_eq!(stdout(&ask(&["balance", "dev", "bob"])).trim(), "1000012");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocks_and_payments_are_reported_as_they_come_and_can_be_read_later() {
    let home = tempfile::tempdir().unwrap();
    let (_program, printed) = dev_ledger(home.path(), &["--data", "kept"]).await;
    let client = Client::new(printed["api"].as_str().unwrap()).unwrap();
    let bob: Address = printed["accounts"][1]["address"].as_str().unwrap().parse().unwrap();
    let begun = client.ledgers().await.unwrap().ledgers.remove(0);
    let mut payments = client.payment_events("dev", &bob, None).await.unwrap();
    let mut blocks = client.ledger_events("dev", Some(begun.height)).await.unwrap();
    let pay = |amount: &str| {
        let mut command = aether(home.path());
        command.env("AETHER_DATA", "kept").env("AETHER_PASSWORD", "dev");
        let paid =
            output(command.args(["ledger", "send", "dev", "bob", amount, "--from", "alice"]));
        stdout(&paid).trim().parse().map(id).unwrap()
    };
    let (first, second) = (pay("5"), pay("6"));
    let mut heights = Vec::new();
    for (id, amount) in [(first, 5), (second, 6)] {
        let payment = soon("a payment", payments.next()).await.unwrap().unwrap();
        assert_eq!((payment.id, payment.amount, payment.to), (id, amount, bob));
        heights.push(payment.height);
    }
    // Each block arrives once and in order, including those with the payments.
    let mut last = begun.height;
    while last < heights[1] {
        let block = soon("a block", blocks.next()).await.unwrap().unwrap();
        assert_eq!(
            (block.height, block.transactions > 0),
            (last + 1, heights.contains(&(last + 1)))
        );
        last += 1;
    }
    // A client that resumes after a payment receives the later ones.
    let mut rest = client.payment_events("dev", &bob, Some(heights[0])).await.unwrap();
    assert_eq!(soon("a payment", rest.next()).await.unwrap().unwrap().amount, 6);

    // A client that is disconnected before its first event can resume too, because the stream
    // starts with an event id.
    for path in ["events".to_owned(), format!("accounts/{bob}/events")] {
        let request = http().get(format!("{}/v1/ledgers/dev/{path}", client.url()));
        let first = events_until(request, "\n\n").await;
        let id = first.lines().next().and_then(|line| line.strip_prefix("id: ")?.parse().ok());
        assert!(id >= Some(heights[1]), "{first}");
    }

    let block = client.ledger_block("dev", heights[0]).await.unwrap();
    let [call] = &block.calls[..] else { panic!("{block:?}") };
    assert!(call.done && call.id == first && matches!(call.call, Some(Call::Pay { .. })));
    let newest = client.ledger_blocks("dev", Some(heights[0] + 1), 1).await.unwrap();
    let next = Some(heights[0]).filter(|height| *height > 1);
    assert_eq!((&newest.blocks[..], newest.next), (&[block.block][..], next));
    let oldest = client.ledger_blocks("dev", Some(3), 200).await.unwrap();
    assert_eq!((oldest.blocks.len(), oldest.next), (2, None));
    let missing = client.ledger_block("dev", 1_000_000).await.unwrap_err();
    assert!(missing.to_string().contains("block 1000000 not found"), "{missing}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_is_paid_once_and_amounts_arrive_as_they_were_given() {
    let home = tempfile::tempdir().unwrap();
    // An amount beyond JavaScript's safe integer range.
    let coins = (1_u64 << 53) + 1;
    let more = ["--data", "kept", "--accounts", "2", "--coins", &coins.to_string()];
    let (_program, printed) = dev_ledger(home.path(), &more).await;
    let ask = |arguments: &[&str]| {
        let mut command = aether(home.path());
        command.env("AETHER_DATA", "kept").env("AETHER_PASSWORD", "dev");
        output(command.arg("ledger").args(arguments))
    };
    let send = |amount: &str, more: &[&str]| {
        ask(&[&["send", "dev", "bob", amount, "--from", "alice"], more].concat())
    };
    let paid = send("5", &["--id", "INVOICE-17"]);
    assert!(paid.status.success(), "{}", stderr(&paid));
    assert!(send("5", &[]).status.success());
    let again = send("5", &["--id", "INVOICE-17"]);
    assert_eq!((again.status.code(), stdout(&again)), (Some(0), stdout(&paid)));
    let other = failure(&send("6", &["--id", "INVOICE-17"]), 1);
    assert!(other.contains("already used for a different call"), "{other}");
    for wrong in [&["--id", "INVOICE 17"][..], &["--id", "a", "--fee", "1"], &["--id", ""]] {
        assert_eq!(send("5", wrong).status.code(), Some(2), "{wrong:?}");
    }

    let client = Client::new(printed["api"].as_str().unwrap()).unwrap();
    let [alice, bob] = [0, 1].map(|at| printed["accounts"][at]["address"].as_str().unwrap());
    let account = client.url().to_owned() + "/v1/ledgers/dev/accounts/" + bob;
    let get = async |url: String| -> Value {
        let answer = http().get(url).send().await.unwrap();
        serde_json::from_str(&answer.text().await.unwrap()).unwrap()
    };
    let known = get(account.clone()).await;
    let has = coins + 10;
    assert_eq!((&known["coins"], &known["coins_text"]), (&has.into(), &has.to_string().into()));
    // A call can be submitted in the same JSON form in which it is printed.
    let half = (coins - 10).to_string();
    let call = format!(r#"{{"pay": {{"to": [["{bob}", "{half}"]]}}}}"#);
    let paid = ask(&["call", "dev", &call, "--from", "alice"]);
    assert!(paid.status.success(), "{}", stderr(&paid));
    let payments = get(account + "/payments").await;
    let newest = &payments["payments"][0];
    assert_eq!((&newest["amount_text"], &newest["from"]), (&half.clone().into(), &alice.into()));
    let block = format!("{}/v1/ledgers/dev/blocks/{}", client.url(), newest["height"]);
    let done = &get(block).await["calls"][0];
    assert_eq!(done["call_text"]["pay"]["to"][0][1], half);
    assert_eq!(done["call"]["pay"]["to"][0][1], coins - 10);
    let schemas = get(format!("{}/v1/openapi.json", client.url())).await;
    let coins_text = &schemas["components"]["schemas"]["LedgerCoins"]["properties"]["coins_text"];
    assert_eq!(coins_text["type"], "string", "{coins_text}");
    // Input that would be misread is rejected: these calls would pay coins instead of tokens, or a
    // different amount.
    for wrong in [
        format!(r#"{{"pay": {{"of": "TEA", "to": [["{alice}", 1]]}}}}"#),
        format!(r#"{{"pay": {{"to": [["{alice}", 1.5]]}}}}"#),
        format!(r#"{{"pay": {{"to": [["{alice}", "1,000"]]}}}}"#),
        format!(r#"{{"pay": {{"to": [["{alice}", "+1"]]}}}}"#),
        // An escrow that expires in 1970.
        format!(
            r#"{{"hold": {{"payer": "{bob}", "payee": "{alice}", "amount": 1,
                "until": 1800000000}}}}"#
        ),
    ] {
        failure(&ask(&["call", "dev", &wrong, "--from", "bob"]), 1);
    }
    assert_eq!(client.ledger("dev").await.unwrap().fee, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_that_pay_at_once_from_one_account_all_do() {
    let home = tempfile::tempdir().unwrap();
    let (_program, _) = dev_ledger(home.path(), &["--data", "kept", "--accounts", "2"]).await;
    let command = |arguments: &[&str]| {
        let mut command = aether(home.path());
        command.env("AETHER_DATA", "kept").env("AETHER_PASSWORD", "dev");
        command.arg("ledger").args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    let pay = ["send", "dev", "bob", "1", "--from", "alice", "--deadline", "60s"];
    let paying: Vec<_> = (0..8).map(|_| command(&pay).spawn().unwrap()).collect();
    for program in paying {
        let paid = program.wait_with_output().unwrap();
        assert!(paid.status.success(), "{}", stderr(&paid));
    }
    assert_eq!(stdout(&output(&mut command(&["balance", "dev", "bob"]))).trim(), "1000008");
}
