//! A space with granted roles, managed by the owner's node and by admins that are partitioned from
//! each other, one of which may be Byzantine.

use aether_core::Time;
use aether_crdt::proto::{
    access::{Access, FeedStatus},
    feed::Shape,
    map,
    replica::Change,
    space::Role,
};

use super::*;

/// The node that has the owner's key.
const FOUNDER: NodeId = NodeId(0);

/// Schedules the initial grants, then further grants and removals by random nodes.
fn draw_changes(world: &mut World<SpaceSim>, sim: &SpaceSim, until: Time) {
    let nodes = sim.keys.len();
    for node in 0..nodes {
        let role = match node {
            0 => Role::Admin,
            _ => *world.draw().pick(&[Role::Admin, Role::Writer, Role::Writer]).expect("some"),
        };
        let soon = Time::from_micros(world.draw().number(0..=until.as_micros() / 8));
        let at = if node == 0 { Time::from_micros(1) } else { soon };
        let member = sim.key(NodeId(node));
        world.command_at(at, FOUNDER, Command::Change(member, Change::Grant(role)));
    }
    for _ in 0..world.draw().below(16) {
        let at = Time::from_micros(world.draw().number(until.as_micros() / 8..=until.as_micros()));
        let node = NodeId(if world.draw().chance(0.4) { 0 } else { world.draw().below(nodes) });
        let member = sim.key(NodeId(world.draw().below(nodes)));
        let change = match world.draw().below(8) {
            0..=3 => Change::Remove,
            4 => Change::Grant(Role::Reader),
            5 | 6 => Change::Grant(Role::Writer),
            _ => Change::Grant(Role::Admin),
        };
        world.command_at(at, node, Command::Change(member, change));
    }
}

/// Schedules occasional compactions by the owner, which is Byzantine in one of four runs.
fn draw_discards(world: &mut World<SpaceSim>, until: Time) {
    let is_liar = world.draw().chance(0.25);
    for _ in 0..world.draw().below(6) {
        let at = Time::from_micros(world.draw().number(until.as_micros() / 4..=until.as_micros()));
        let salt = world.draw().number(0..=u64::MAX);
        world.command_at(at, FOUNDER, Command::Discard(is_liar.then_some(salt)));
    }
}

/// Checks each replica's entries against an access state recomputed from that replica's access
/// operations.
fn check_access(world: &World<SpaceSim>, sim: &SpaceSim) {
    for host in sim.honest(world) {
        let store = host.replica.store();
        let mut access = Access::new(sim.genesis.clone()).expect("a mode that is offered");
        for header in store.operations() {
            let Ok(header) = header;
            let known = store.known(&header.feed()).expect("what is kept is known");
            access.insert(&header, known.authority()).expect("there is room");
        }
        let mut members: Vec<PublicKey> = sim.keys.iter().map(SecretKey::public).collect();
        while let Some(member) = members.pop() {
            for pending in access.pending(&member) {
                let Ok(operations) = store.operations_to(&pending.pin);
                let Some(operations) = operations else { continue };
                members.extend(access.hold(&pending.pin, operations));
            }
            for kept in access.missing_kept(member) {
                let Ok(operations) = store.operations_to(&kept.entry);
                let Some(operations) = operations else { continue };
                members.extend(access.hold(&kept.entry, operations));
                world.sometimes("chain kept");
            }
        }
        for known in store.catalog().feeds() {
            let status = access.standing(known.id(), known.authority());
            let (shape, tips) = (known.feed().shape(), known.feed().tips());
            match status {
                FeedStatus::Void(why) => {
                    assert_eq!(tips, [], "{why}");
                    world.sometimes("feed void");
                }
                FeedStatus::Open => assert!(matches!(shape, Shape::Open(_)), "it stands"),
                FeedStatus::Pinned(pinned) => {
                    assert!(matches!(shape, Shape::Pinned(_)), "{:?} was removed", known.id());
                    let all = pinned.tips();
                    assert!(tips.iter().all(|tip| all.contains(tip)), "nothing else is kept");
                    world.sometimes("feed pinned");
                    if tips.len() > 1 {
                        world.sometimes("two chains pinned");
                    }
                    if pinned.removals().len() > 1 {
                        world.sometimes("several removals of one feed");
                    }
                }
            }
        }
    }
}

/// Checks that all replicas hold every acknowledged write, unless its writer was removed or lost
/// its grant.
fn check_kept(world: &World<SpaceSim>, sim: &SpaceSim) {
    let model = sim.model.borrow();
    for host in sim.honest(world) {
        let (held, replica) = (checks::entries(host), &host.replica);
        for (id, (node, _)) in &model.written {
            let of = |host: &Host| Some(host.replica.store().known(&id.feed)?.authority());
            let authority = sim.honest(world).find_map(of).expect("its writer knows it");
            let status = replica.access().standing(id.feed, authority);
            if status == FeedStatus::Open {
                assert!(held.contains(id), "{node} wrote {id:?}, which is lost");
            } else if !held.contains(id) {
                world.sometimes("written and void");
            }
        }
    }
}

/// Checks that collections are unchanged by a rebuild, and equal on all replicas.
fn check_collections(world: &World<SpaceSim>, sim: &SpaceSim) {
    let mut states = std::collections::BTreeSet::new();
    for host in sim.honest(world) {
        let mut store = host.replica.store().clone();
        let Ok(state) = map::state_hash(store.rows(), store.catalog());
        states.insert(state);
        for collection in workload::collections() {
            let Ok(()) = store.rebuild(&collection);
        }
        let Ok(anew) = map::state_hash(store.rows(), store.catalog());
        assert_eq!(state, anew, "made anew, the collections are others");
    }
    assert_eq!(states.len(), 1, "replicas with the same entries show different collections");
}

/// The time from healing to the end of the scenario.
const END: Duration = Duration::from_secs(200);

/// Removes the Byzantine node, which could otherwise keep removing others. Then grants all other
/// nodes read access, because a removed member receives nothing, not even its own removal. This is
/// repeated, because a Byzantine node with several grants can put its own removal back into the
/// pending state.
fn end(world: &mut World<SpaceSim>, sim: &SpaceSim, heals: Time) {
    let honest = (0..sim.keys.len()).map(NodeId).filter(|node| sim.liar != Some(*node));
    let honest: Vec<NodeId> = honest.collect();
    for after in [30, 70, 110, 150] {
        if let Some(liar) = sim.liar {
            let change = Command::Change(sim.key(liar), Change::Remove);
            world.command_at(heals + Duration::from_secs(after), FOUNDER, change);
        }
        for node in &honest {
            let change = Command::Change(sim.key(*node), Change::Grant(Role::Reader));
            world.command_at(heals + Duration::from_secs(after + 20), FOUNDER, change);
        }
    }
}

fn members_come_and_go(name: &str, with_liar: bool, demanded: &[&'static str]) {
    let runner = Runner::new(env!("CARGO_PKG_NAME"), name);
    // In seed 36 a feed is void although all members are honest, which keeps make rare.
    runner.seeds_up_to(24).regressions(&[36]).sometimes(demanded).run(|mut run| {
        let limits = Limits { nodes: 3..=6, ..Limits::streams() };
        let scenario = Scenario::draw(&mut run.draw, &limits);
        let liar = with_liar.then(|| NodeId(1 + run.draw.below(scenario.nodes - 1)));
        let sim = SpaceSim::granted(scenario.nodes, liar);
        let mut world = world(run, scenario, &sim);
        let heals = world.heals();
        draw_changes(&mut world, &sim, heals);
        draw_writes(&mut world, &sim, heals);
        draw_discards(&mut world, heals);
        world.run_until(heals);
        end(&mut world, &sim, heals);
        world.run_until(heals + END);
        world.eventually("all hold the same", Duration::from_secs(1200), |world| {
            all_agree(world, &sim)
        });
        check_access(&world, &sim);
        check_kept(&world, &sim);
        check_collections(&world, &sim);
        world.finish()
    });
}

/// Concurrent grants and removals, writers removed while they write, and admins removed along with
/// everyone that they admitted.
#[test]
fn replicas_agree_while_members_come_and_go() {
    let demanded = [
        "feed void",
        "feed pinned",
        "chain kept",
        "written and void",
        "change refused",
        "writer without a grant",
        "discarded payloads dropped",
    ];
    let name = "feeds::members::replicas_agree_while_members_come_and_go";
    members_come_and_go(name, false, &demanded);
}

/// Replicas agree despite a Byzantine member, possibly an admin, that forks its feed and also
/// writes false access changes.
#[test]
fn replicas_agree_though_a_member_forks_and_lies() {
    let demanded = ["feed void", "feed pinned", "two chains pinned"];
    let name = "feeds::members::replicas_agree_though_a_member_forks_and_lies";
    members_come_and_go(name, true, &demanded);
}
