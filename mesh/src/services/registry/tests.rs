use super::*;

const SECOND: Time = Time::from_micros(1_000_000);

fn request(service: &str, endpoint: &str, length: u32) -> Request {
    Request {
        service: service.into(),
        endpoint: endpoint.into(),
        remaining: Duration::from_secs(1),
        idempotent: false,
        streaming: false,
        trace: None,
        length,
    }
}

fn registry(service: Service) -> ServiceRegistry {
    let service = service
        .endpoint("one", |_: crate::Call<()>| async { Ok(()) })
        .stream("many", |_: crate::Call<()>, _: crate::Items<()>| async { Ok(()) });
    let registry = ServiceRegistry::new(10_000);
    assert!(registry.add(Arc::new(Instance::new("echo".into(), service))));
    registry
}

fn code(result: Result<(CallPermit, Endpoint), CallError>) -> Option<Code> {
    result.err().map(|error| error.code)
}

#[test]
fn what_is_not_served_is_not_found() {
    let (registry, peer) = (registry(Service::new()), PeerId::random());
    let admit = |request| code(registry.admit(Time::ZERO, peer, &request));
    assert_eq!(admit(request("echo", "one", 0)), None);
    assert_eq!(admit(request("other", "one", 0)), Some(Code::NotFound));
    assert_eq!(admit(request("echo", "two", 0)), Some(Code::NotFound));
    assert_eq!(admit(request("echo", "many", 0)), Some(Code::Malformed));
}

#[test]
fn a_service_of_a_name_is_there_once() {
    let registry = registry(Service::new());
    assert!(!registry.add(Arc::new(Instance::new("echo".into(), Service::new()))));
    registry.remove("echo");
    assert!(registry.add(Arc::new(Instance::new("echo".into(), Service::new()))));
}

#[test]
fn over_its_concurrency_an_instance_says_when_to_come_again() {
    let (registry, peer) = (registry(Service::new().concurrency(1)), PeerId::random());
    let (slot, _) = registry.admit(Time::ZERO, peer, &request("echo", "one", 0)).unwrap();
    slot.record_latency(Time::from_micros(300_000));
    let again = |micros| {
        let refused = registry.admit(Time::from_micros(micros), peer, &request("echo", "one", 0));
        let error = refused.err().unwrap();
        assert_eq!(error.code, Code::Overloaded);
        error.retry_after.unwrap()
    };
    assert_eq!(again(100_000), Duration::from_millis(300), "as long as calls took");
    assert_eq!(again(2_000_000), Duration::from_secs(2), "or take, if that is longer");
    drop(slot);
    assert_eq!(code(registry.admit(SECOND, peer, &request("echo", "one", 0))), None);
}

#[test]
fn of_many_handlers_one_is_free_sooner() {
    let (registry, peer) = (registry(Service::new().concurrency(4)), PeerId::random());
    let admit = |at| registry.admit(at, peer, &request("echo", "one", 0));
    let slots: Vec<_> = (0..4).map(|_| admit(Time::ZERO).unwrap()).collect();
    let wait = |at| admit(at).err().unwrap().retry_after.unwrap();
    assert_eq!(wait(SECOND), Duration::from_millis(250));
    drop(slots);
    let instance = registry.instances().remove(0);
    instance.drain();
    assert_eq!(wait(SECOND), Duration::from_millis(10), "nothing runs");
}

#[test]
fn a_peer_has_a_rate_of_its_own() {
    let (registry, peer) = (registry(Service::new().rate(2)), PeerId::random());
    let admit = |at, peer| code(registry.admit(at, peer, &request("echo", "one", 0)));
    assert_eq!((admit(Time::ZERO, peer), admit(Time::ZERO, peer)), (None, None));
    assert_eq!(admit(Time::ZERO, peer), Some(Code::Overloaded));
    assert_eq!(admit(Time::ZERO, PeerId::random()), None);
    assert_eq!(admit(Time::from_micros(500_000), peer), None);
    assert_eq!(admit(Time::from_micros(600_000), peer), Some(Code::Overloaded));
}

#[test]
fn rates_are_bounded_and_idle_peers_free_capacity() {
    let registry = registry(Service::new().rate(1).concurrency(u32::MAX));
    for _ in 0..MAX_RATES {
        assert_eq!(
            code(registry.admit(Time::ZERO, PeerId::random(), &request("echo", "one", 0))),
            None
        );
    }
    let admit = |at| code(registry.admit(at, PeerId::random(), &request("echo", "one", 0)));
    assert_eq!(admit(Time::ZERO), Some(Code::Overloaded));
    assert_eq!(admit(SECOND), None);
}

#[test]
fn requests_and_replies_share_the_capacity_of_the_node() {
    let (registry, peer) = (registry(Service::new()), PeerId::random());
    let (mut slot, _) = registry.admit(Time::ZERO, peer, &request("echo", "one", 6000)).unwrap();
    assert_eq!(
        code(registry.admit(Time::ZERO, peer, &request("echo", "one", 6000))),
        Some(Code::Overloaded)
    );
    assert!(registry.reserve_reply(&mut slot, 4000) && !registry.reserve_reply(&mut slot, 1));
    assert_eq!(registry.used(), 10_000);
    drop(slot);
    assert_eq!(registry.used(), 0);
}

#[test]
fn what_drains_takes_nothing_new() {
    let (registry, peer) = (registry(Service::new()), PeerId::random());
    let instance = registry.instances().remove(0);
    assert_eq!(instance.health(), Health::Serving);
    instance.set_healthy(false);
    assert_eq!(instance.health(), Health::Unhealthy);
    instance.drain();
    assert_eq!(instance.health(), Health::Draining);
    let refused = code(registry.admit(Time::ZERO, peer, &request("echo", "one", 0)));
    assert_eq!(refused, Some(Code::Overloaded));
}
