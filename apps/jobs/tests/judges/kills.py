"""A job gives the same result whoever is killed in whichever phase. Delays are only printed."""

import re
import subprocess
import time
from pathlib import Path

from nodes import IS_ALL, check_nothing_is_left, five_nodes, shell, until, until_whole

PHASES = ["copy", "split", "map", "reduce", "commit"]
# `asker` is the command together with its node.
ROLES = ["coordinator", "leader", "command", "asker's node", "asker"]
LINES = 1_000_000 if IS_ALL else 500
SPLITS = 12 if IS_ALL else 2
REDUCERS = 5 if IS_ALL else 2
# The phases without commands can't be held open, so a look may come too late.
ATTEMPTS = 20


def gate(phase):
    return Path(f"{phase}.gate").resolve()


def gated_cat(phase):
    return f"while [ -e {gate(phase)} ]; do sleep 0.05; done; cat"


def start_job(asker, phase):
    """Starts a job that sorts the input. Returns the command, and the job's id."""
    Path("got").unlink(missing_ok=True)
    source = ["--on", "data"] if phase == "split" else ["input"]
    flags = ["--map", gated_cat("map"), "--reduce", gated_cat("reduce"), "--out", "got"]
    sizes = [f"--split-size={Path('input').stat().st_size // SPLITS}", f"--reducers={REDUCERS}"]
    line = asker.command("job", "run", *source, *flags, *sizes)
    command = subprocess.Popen(line, stderr=subprocess.PIPE, text=True)
    for said in command.stderr:
        if started := re.match(r"job (\w{12}):", said):
            return command, started[1]
        print(said, end="")
    raise AssertionError("the job didn't start")


def catch(member, job_id, phase):
    """Returns the job's status while tasks of a phase run, or None if the phase has passed."""

    def is_in_phase(job):
        phases = {figures["phase"]: figures for figures in job["phases"]}
        # Maps start during the copies, when the job still needs the asker's node.
        copy = phases.get("copy", {"done": 0, "total": 0})
        return phases[phase]["running"] and (phase == "copy" or copy["done"] == copy["total"])

    def look():
        job = member.get(f"jobs/{job_id}")
        return job if job["state"] != "running" or is_in_phase(job) else None

    job = until(f"the phase {phase}", look, pause=0.1 if phase in ("map", "reduce") else 0.002)
    return job if job["state"] == "running" else None


def trial(nodes, role, phase):
    """Returns how long the job took, or None if the phase was missed."""
    asker = nodes[3] if role == "node4" else nodes[4]
    by_peer = {node.peer: node for node in nodes}
    members = nodes[0].get("replication")[0]["members"]
    victims = {node.data.name: node for node in nodes} | {"asker": asker, "asker's node": asker}
    victims["leader"] = next(by_peer[member["peer"]] for member in members if member["is_leader"])
    gate(phase).touch()
    began = time.monotonic()
    command, job_id = start_job(asker, phase)
    job = catch(victims["leader"], job_id, phase)
    victim = job and (victims | {"coordinator": by_peer[job["coordinator"]]}).get(role)
    loses_command = job and role in ("command", "asker")
    if loses_command:
        command.kill()
    if victim:
        victim.kill()
    gate(phase).unlink()
    # A node comes back early only if it has the only copy of input, or the command needs it.
    is_needed = phase == "split" or role == "asker's node" or (role, phase) == ("asker", "copy")
    if victim and is_needed:
        victim.start()
    said = command.communicate(timeout=180)[1]
    if loses_command:
        nodes[3].run("job", "result", job_id, "--out", "got")
    else:
        assert command.returncode == 0, f"{role} in {phase}: {said}"
    took = time.monotonic() - began
    shell("cmp expected got >&2")
    if victim and not is_needed:
        victim.start()
    until_whole(nodes)
    return took if job else None


def judge_absence(nodes):
    """The files of a node that is down are never left out in silence."""
    absent = nodes[3]
    absent.kill()
    count = ["job", "run", "--on", "data", "--map", "echo split", "--fold", "count"]
    failed = nodes[4].run(*count, "--wait", "8s", status=1)
    while_waiting, error = failed.stderr.split("error: ")
    assert absent.peer in while_waiting and absent.peer in error and not failed.stdout, failed
    partial = nodes[4].run(*count, "--wait", "1s", "--partial")
    assert "4 of 5" in partial.stderr and absent.peer in partial.stderr, partial
    nodes[0].run("job", "forget", absent.peer)
    assert nodes[4].run(*count).stdout == partial.stdout == "split\t4\n"
    absent.start()
    until_whole(nodes)
    print("an absent node is named, and left out only when asked")


def main():
    cases = [("coordinator", "reduce"), ("asker's node", "map")]
    if IS_ALL:
        cases = [(f"node{number}", ["map", "reduce"][number % 2]) for number in range(5)]
        cases += [(role, phase) for phase in PHASES for role in ROLES]
    shell(f"seq {LINES} | awk '{{ print $1 * 7919 % 10007 \"\\tline \" $1 }}' >input")
    shell("sort input >expected")
    with five_nodes(lease="3s" if IS_ALL else "1s") as nodes:
        for number, node in enumerate(nodes, 1):
            shell(f"split -n l/{number}/{len(nodes)} input >{node.share}/part")
        usual = min(trial(nodes, "nobody", "map") for _ in range(3 if IS_ALL else 1))
        print(f"without a kill: {usual:.1f} s")
        for role, phase in cases:
            took = next(filter(None, (trial(nodes, role, phase) for _ in range(ATTEMPTS))), None)
            assert took, f"missed the phase {phase} {ATTEMPTS} times"
            print(f"{role} killed in {phase}: the same result, {took - usual:+.1f} s")
        if IS_ALL:
            judge_absence(nodes)
        check_nothing_is_left(nodes)


if __name__ == "__main__":
    main()
