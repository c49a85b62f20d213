"""A primary and a replica that use Patroni's etcd3 layer as its loop does, without PostgreSQL.

Ends with an error wherever Patroni would demote the primary. The cluster's configuration steers it:
the primary announces the `round` that it finds there, and gives up its lock on `hand_over`.
"""

import sys
from typing import Any

from patroni.dcs import get_dcs  # type: ignore[import-untyped]


def connect(name: str) -> Any:
    return get_dcs(
        {
            "scope": "judge",
            "name": name,
            "ttl": 60,
            "loop_wait": 1,
            "retry_timeout": 20,
            # As the manual says. Patroni would else keep only the endpoint in a node's member list.
            "etcd3": {"hosts": sys.argv[1], "use_proxies": True},
        }
    )


def hold(primary: Any, replica: Any) -> None:
    """Keeps the lock with the primary, until it is told to hand over."""
    seen = None
    while True:
        cluster = primary.get_cluster()
        assert cluster.leader.name == "primary", "the primary has lost its lock"
        assert primary.update_leader(cluster, None), "the primary can't renew its lock"
        config = cluster.config.data if cluster.config else {}
        if config.get("hand_over"):
            assert primary.delete_leader(cluster.leader)
            return
        # Patroni too goes on if these fail, and tries again in the next turn.
        primary.touch_member({"round": config.get("round")})
        replica.touch_member({"role": "replica"})

        leader = replica.get_cluster().leader
        if leader and leader.data.get("round") != seen:
            seen = leader.data.get("round")
            print("the replica sees round", seen)
        replica.watch(None, 0.3)


def main() -> None:
    primary, replica = connect("primary"), connect("replica")
    print("the primary uses", primary._client._base_uri)
    assert primary.initialize(create_new=True, sysid="1")
    assert not replica.initialize(create_new=True, sysid="2")
    assert primary.attempt_to_acquire_leader()
    assert not replica.attempt_to_acquire_leader()
    hold(primary, replica)
    while replica.get_cluster().leader:
        replica.watch(None, 1)
    assert replica.attempt_to_acquire_leader()
    print("the replica leads")


main()
