"""Does for the rendered chart what Kubernetes would: runs its pods, probes, hooks and names."""

import base64
import json
import os
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).parent
NAMESPACE = "test"
GATEWAY = "192.0.2.1"
Manifest = dict[str, Any]


def run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=180, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(command)}: status {done.returncode}: {done.stderr}")
    return done.stdout


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited two minutes for {what}")
        time.sleep(0.3)


def fetch(url: str, body: Manifest | None = None) -> str | None:
    """Returns the body of a successful answer."""
    data = json.dumps(body).encode() if body else None
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, data, timeout=6) as answer:
            return str(answer.read().decode())
    except OSError:
        return None


class Release:
    """What `helm template` makes of the test's values and some more."""

    def __init__(self, values: str) -> None:
        text = run(
            *("helm", "template", "aether", str(HERE / "../../chart"), "--namespace", NAMESPACE),
            *("--values", str(HERE / "everything.yaml"), "--set", values),
        )
        self.manifests: list[Manifest] = [found for found in yaml.safe_load_all(text) if found]
        self.set = self.of_kind("StatefulSet")[0]["spec"]

    def of_kind(self, kind: str) -> list[Manifest]:
        return [manifest for manifest in self.manifests if manifest["kind"] == kind]


class Pod:
    """A process in a network namespace. Its volumes are folders below one of its name."""

    def __init__(self, name: str, address: str, release: Release, secret: Manifest) -> None:
        self.name = name
        self.address = address
        self.template: Manifest = release.set["template"]
        self.container: Manifest = self.template["spec"]["containers"][0]
        self.root = Path(name).absolute()
        self.network = f"pod{address.split('.')[-1]}"
        self.mount(release, secret)
        self.connect()
        with (self.root / "log").open("a") as log:
            command = self.inside(self.container["command"])
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def mount(self, release: Release, secret: Manifest) -> None:
        volumes = {volume["name"]: volume for volume in self.template["spec"]["volumes"]}
        for mount in self.container["volumeMounts"]:
            folder = Path(f"{self.root}{mount['mountPath']}")
            folder.mkdir(parents=True, exist_ok=True)
            volume = volumes.get(mount["name"], {})
            if "configMap" in volume:
                for key, text in release.of_kind("ConfigMap")[0]["data"].items():
                    (folder / key).write_text(text)
            for item in volume.get("secret", {}).get("items", []):
                (folder / item["path"]).write_bytes(base64.b64decode(secret["data"][item["key"]]))
                (folder / item["path"]).chmod(volume["secret"]["defaultMode"])

    def connect(self) -> None:
        network = self.network
        for command in (
            f"netns add {network}",
            f"link add {network} type veth peer name eth0 netns {network}",
            f"link set {network} master pods up",
            f"-n {network} address add {self.address}/24 dev eth0",
            f"-n {network} link set lo up",
            f"-n {network} link set eth0 up",
        ):
            run("ip", *command.split())

    def inside(self, command: list[str]) -> list[str]:
        """Returns a command line that runs a command in the container."""
        variables = [f"PATH={os.environ['AETHER_BUILT']}", f"HOME={self.root}/data"]
        for variable in self.container["env"]:
            value = variable.get("value", self.name).replace("$(POD)", self.name)
            prefix = self.root if value.startswith("/") else ""
            variables.append(f"{variable['name']}={prefix}{value}")
        return ["ip", "netns", "exec", self.network, "env", "-i", *variables, *command]

    def aether(self, *arguments: str) -> str:
        return run(*self.inside(["aether", *arguments]))

    def url(self, port_name: str, path: str) -> str:
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        return f"http://{self.address}:{ports[port_name]}{path}"

    def passes(self, probe: str) -> bool:
        assert self.process.poll() is None, f"{self.name} has exited"
        request = self.container[probe]["httpGet"]
        return fetch(self.url(request["port"], request["path"])) is not None

    def terminate(self) -> None:
        run(*self.inside(self.container["lifecycle"]["preStop"]["exec"]["command"]))
        self.process.terminate()
        status = self.process.wait(self.template["spec"]["terminationGracePeriodSeconds"])
        assert status == 0, f"{self.name} has stopped with status {status}"

    def remove(self) -> None:
        self.process.kill()
        self.process.wait()
        run("ip", "link", "delete", self.network)


class Cluster:
    """The StatefulSet's controller, and the name server. No address is used twice."""

    def __init__(self, values: str) -> None:
        self.release = Release(values)
        self.secret = self.release.of_kind("Secret")[0]
        self.pods: dict[int, Pod] = {}
        self.hosts = iter(range(10, 250))
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "pods")
        run("ip", "link", "set", "pods", "up")
        self.write_names()
        self.name_server = subprocess.Popen(["unbound", "-d", "-c", "unbound.conf"])
        resolve = ["getent", "hosts", f"origin.{NAMESPACE}.svc.cluster.local."]
        wait_for("names", lambda: subprocess.call(resolve, stdout=subprocess.DEVNULL) == 0)

    def write_names(self) -> None:
        services = self.release.of_kind("Service")
        headless = next(one for one in services if one["spec"].get("clusterIP") == "None")
        assert headless["spec"]["publishNotReadyAddresses"]
        records = [(headless["metadata"]["name"], pod.address) for pod in self.pods.values()]
        lines = ["server:", f"interface: {GATEWAY}", "access-control: 192.0.2.0/24 allow"]
        lines += ['username: ""', 'chroot: ""', 'pidfile: ""', f'directory: "{Path.cwd()}"']
        lines.append('local-zone: "." static')
        for name, address in [("origin", GATEWAY), *records]:
            lines.append(f'local-data: "{name}.{NAMESPACE}.svc.cluster.local 30 A {address}"')
        Path("unbound.new").write_text("\n".join(lines) + "\n")
        Path("unbound.new").replace("unbound.conf")

    def fill(self) -> None:
        """Starts the pods that are missing."""
        for index in range(self.release.set["replicas"]):
            if index not in self.pods:
                address = f"192.0.2.{next(self.hosts)}"
                self.pods[index] = Pod(f"aether-{index}", address, self.release, self.secret)
        self.write_names()
        self.name_server.send_signal(signal.SIGHUP)

    def wait_until_ready(self) -> None:
        for pod in self.pods.values():
            for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
                wait_for(f"the {probe} of {pod.name}", partial(pod.passes, probe))

    def delete(self, index: int) -> None:
        self.pods[index].terminate()
        self.kill(index)

    def kill(self, index: int) -> None:
        self.pods.pop(index).remove()

    def delete_volume(self, index: int) -> None:
        shutil.rmtree(f"aether-{index}/data")

    def upgrade(self, values: str) -> None:
        """Runs the hook, scales, and then replaces outdated pods in turn."""
        self.release = Release(f"{values},leave.from={len(self.pods)}")
        for job in self.release.of_kind("Job"):
            spec = job["spec"]["template"]["spec"]
            for step in spec["initContainers"] + spec["containers"]:
                verb, name, *rest = step["args"]
                if verb == "exec":
                    pod = next(pod for pod in self.pods.values() if pod.name == name)
                    run(*pod.inside(rest[rest.index("--") + 1 :]))
        for index in range(self.release.set["replicas"], len(self.pods)):
            self.delete(index)
        self.fill()
        self.wait_until_ready()
        for index in sorted(self.pods, reverse=True):
            if self.pods[index].template != self.release.set["template"]:
                self.delete(index)
                self.fill()
                self.wait_until_ready()
