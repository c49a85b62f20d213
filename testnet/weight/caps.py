#!/usr/bin/env python3
"""Checks the weight of `cargo test --workspace --no-run` against caps.txt.

Cargo builds what is missing, so run this with the variables of that build. Needs GNU size.
"""

import argparse
import json
import math
import subprocess
import sys
from pathlib import Path

CAPS = Path(__file__).resolve().with_name("caps.txt")
ROOT = CAPS.parents[2]
HEADER = """\
# Caps on the weight of `cargo test --workspace` on x86-64 Linux, which caps.py checks and writes.
# Raising a cap takes a commit that says why. Code is in bytes, and dependencies are in crates.
"""

Weights = dict[str, int]


def output(*command: str) -> str:
    ran = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if ran.returncode != 0:
        sys.exit(f"`{' '.join(command)}` failed with status {ran.returncode}")
    return ran.stdout


def count_crates(*selection: str) -> int:
    tree = output("cargo", "tree", "--locked", "--prefix=none", *selection)
    return len({tuple(line.split()[:2]) for line in tree.splitlines() if line})


def code_bytes(file: str) -> int:
    totals = output("size", "--format=gnu", "--totals", file).splitlines()[-1]
    return int(totals.split()[0])


def measure_build(members: dict[str, str]) -> Weights:
    """Weighs what Cargo reports, since a target folder also holds the files of earlier builds."""
    build = ["cargo", "test", "--quiet", "--locked", "--workspace", "--no-run"]
    weights = {"executables": 0}
    for line in output(*build, "--message-format=json-render-diagnostics").splitlines():
        message = json.loads(line)
        if message["reason"] != "compiler-artifact" or message["package_id"] not in members:
            continue
        kind = message["target"]["kind"][0]
        if kind == "custom-build":
            continue
        name = f"code {members[message['package_id']]} {kind}"
        if kind != "lib":
            name += f" {message['target']['name']}"
        if kind != "test" and message["profile"]["test"]:
            name += " tests"
        weights[name] = code_bytes(message["executable"] or message["filenames"][0])
        weights["executables"] += bool(message["executable"])
    if not any(weight for name, weight in weights.items() if name.startswith("code ")):
        sys.exit("measured no code: check the output of `cargo test --no-run` and of `size`")
    return weights


def measure() -> Weights:
    metadata = json.loads(output("cargo", "metadata", "--format-version=1", "--no-deps"))
    weights = measure_build({package["id"]: package["name"] for package in metadata["packages"]})
    weights["dependencies workspace"] = count_crates("--workspace")
    for package in metadata["packages"]:
        name = package["name"]
        if package["publish"] is None or name == "aether-node":
            weights[f"dependencies {name}"] = count_crates("--edges=no-dev", "--package", name)
    return weights


def with_headroom(name: str, weight: int) -> int:
    if name.startswith("code "):
        return math.ceil((weight * 1.1 + 50_000) / 10_000) * 10_000
    return weight + 2 if name.startswith("dependencies ") else weight


def read_caps() -> Weights:
    lines = [line for line in CAPS.read_text().splitlines() if line and not line.startswith("#")]
    return {name: int(cap) for name, cap in (line.rsplit(maxsplit=1) for line in lines)}


def violations(weights: Weights, caps: Weights) -> list[str]:
    found = [f"{name}: has a cap, but was not measured" for name in caps if name not in weights]
    for name, weight in sorted(weights.items()):
        if name not in caps:
            found.append(f"{name}: {weight:_} has no cap")
        elif weight > caps[name]:
            found.append(f"{name}: {weight:_} is over its cap of {caps[name]:_}")
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="set all caps a little above today")
    arguments = parser.parse_args()
    weights = measure()
    if arguments.write:
        rows = [f"{name:60} {with_headroom(name, weights[name]):11_}\n" for name in sorted(weights)]
        CAPS.write_text(HEADER + "".join(rows))
    if found := violations(weights, read_caps()):
        advice = f"reduce the weight, or change {CAPS.relative_to(ROOT)} in a commit that says why"
        sys.exit("\n".join([*found, advice]))
    print(f"all {len(weights)} weights are within their caps")


if __name__ == "__main__":
    main()
