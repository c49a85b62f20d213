"""The life of a release. pods.sh runs this in its namespaces, in a scratch folder."""

import base64
import json
import subprocess
import sys
import threading
import time
from functools import partial
from pathlib import Path

from cluster import GATEWAY, Cluster, Pod, fetch, wait_for


class Writer(threading.Thread):
    """Writes to the store through each pod's etcd port, and notes what is acknowledged."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.acknowledged: set[str] = set()
        self.finish = threading.Event()

    def run(self) -> None:
        while not self.finish.wait(0.3):
            for pod in list(self.cluster.pods.values()):
                key = base64.b64encode(f"load/{time.monotonic_ns()}".encode()).decode()
                if fetch(pod.url("etcd", "/v3/kv/put"), {"key": key, "value": key}):
                    self.acknowledged.add(key)

    def check(self, pod: Pod) -> None:
        self.finish.set()
        self.join()
        answer = fetch(pod.url("etcd", "/v3/kv/range"), {"key": "AA==", "range_end": "AA=="})
        assert answer and self.acknowledged
        lost = self.acknowledged - {entry["key"] for entry in json.loads(answer)["kvs"]}
        assert not lost, f"{len(lost)} acknowledged writes are lost"
        print(f"all {len(self.acknowledged)} acknowledged writes are there")


def is_whole(cluster: Cluster) -> bool:
    """Whether all is healthy, and the pods are the members. A ledger lists none."""
    found = json.loads(cluster.pods[0].aether("status", "-o", "json"))["replication"]
    return len(found) >= 4 and all(
        one["state"] == "healthy"
        and (one["kind"] == "ledger" or len(one["members"]) == len(cluster.pods))
        for one in found
    )


def has_data(pod: Pod) -> bool:
    """A read may fail on a busy machine, but must never give a wrong answer."""
    try:
        assert pod.aether("kv", "get", "greeting").strip() == "hello"
        assert pod.aether("kv", "map", "get", "carts", "tea").strip() == "two"
        assert "mail" in pod.aether("queue", "list")
    except RuntimeError as error:
        print(error)
        return False
    return True


def serves_page(pod: Pod) -> bool:
    return fetch(pod.url("site", "/")) == "a page"


def check(cluster: Cluster, step: str) -> None:
    cluster.wait_until_ready()
    try:
        wait_for("all members", lambda: is_whole(cluster))
    except TimeoutError:
        print(cluster.pods[0].aether("status"))
        raise
    for pod in cluster.pods.values():
        wait_for(f"the data at {pod.name}", partial(has_data, pod))
        wait_for(f"the site at {pod.name}", partial(serves_page, pod))
    print(f"{step}: ok", flush=True)


def found() -> Cluster:
    cluster = Cluster("replicas=4")
    Path("origin").mkdir()
    Path("origin/index.html").write_text("a page")
    serve = [sys.executable, "-m", "http.server", "8000", "--bind", GATEWAY]
    subprocess.Popen(serve, cwd="origin", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    cluster.fill()
    cluster.wait_until_ready()
    cluster.pods[0].aether("kv", "put", "greeting", "hello")
    cluster.pods[1].aether("kv", "map", "put", "carts", "tea", "two")
    cluster.pods[2].aether("queue", "push", "mail", "hello")
    check(cluster, "founding")
    return cluster


def main() -> None:
    cluster = found()
    writer = Writer(cluster)
    writer.start()

    cluster.upgrade("replicas=5")
    check(cluster, "scaling up")

    cluster.kill(0)
    cluster.delete_volume(0)
    cluster.fill()
    check(cluster, "the first pod's volume is lost")

    cluster.upgrade("replicas=4")
    check(cluster, "scaling down")

    for index in (3, 2, 1):
        cluster.kill(index)
    alone = cluster.pods[0]
    wait_for("a lone pod to be unready", lambda: not alone.passes("readinessProbe"))
    assert alone.passes("livenessProbe")
    cluster.kill(0)
    cluster.fill()
    check(cluster, "all pods crash, and get new addresses")

    more = "settings.cluster.stores={default,events}"
    cluster.upgrade(f"{more},adding=true")
    cluster.upgrade(more)
    cluster.pods[3].aether("kv", "put", "new", "store", "--store", "events")
    check(cluster, "rolling restarts that add a store")

    writer.check(cluster.pods[0])


if __name__ == "__main__":
    main()
