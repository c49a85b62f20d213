"""Types the examples of the manual. docs/contributing/testing.md describes their notation."""

import argparse
import glob
import os
import re
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]

BLOCK = re.compile(
    r"(?P<before>[^\n]*)\n\n?```(?P<language>\w+)[^\n]*\n(?P<text>.*?)```"
    r"(?:\n\n```text\n(?P<output>.*?)```)?"
    r"(?P<patterns>(?:\n<!-- expect .*?-->)*)",
    re.DOTALL,
)
EXPECT = re.compile(r"<!-- expect (\d+):(.*?)-->", re.DOTALL)
SERVER = re.compile(
    r"(HOME=\S+ )?(aether (run|cdn run|evm dev|testnet up(?!.*--detach))|npm run dev)\b"
)
PROJECT = re.compile(r"(?:[A-Z_]+=\S+ )*(?:cargo |(?P<script>(?:\./)?(?:testnet|\.ci)/\S+))")
SAVED = re.compile(r"Save this as `([\w./]+)`:$")
TESTNET = re.compile(r"\[testnet\]\([\w./]*testnet\.md\)[^.]*:\n\n```")

# The number of turns in which each page that needs a testnet is typed once.
TURNS = 8

# Arguments that stand for the reader's own, where the program checks their form.
PEER = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
PLACEHOLDERS = {"NEW": PEER, "LOST": PEER, "PEER": PEER}


def pattern(output):
    """Returns a glob for expected output, which is compared without blanks."""
    return "*".join(glob.escape("".join(part.split())) for part in output.split("…"))


def commands(block):
    """Returns each command of a block with its expected output, or None if any will do."""
    text = block["text"].replace("\\\n", " ")
    if block["language"] == "python":
        return [(f"python3 - <<'END'\n{block['text']}END", block["output"])]
    if block["language"] == "sh":
        return [(line, None) for line in text.splitlines() if line.strip()]
    parts = re.split(r"^\$ ", text, flags=re.MULTILINE)[1:]
    return [tuple(part.split("\n", 1)) for part in parts]


def with_patterns(block: re.Match[str]) -> list[tuple[str, str | None]]:
    """Like `commands`, but a hidden pattern takes the place of an output that varies."""
    steps = commands(block)
    for number, wanted in EXPECT.findall(block["patterns"]):
        command, shown = steps[int(number) - 1]
        if not fnmatchcase("".join(shown.split()), pattern(wanted)):
            sys.exit(f"the output shown for `{command}` doesn't match its pattern{wanted}")
        steps[int(number) - 1] = command, wanted
    return steps


def check_syntax(command):
    """Returns a line that fails if `aether` lacks the command or a flag, and does nothing else."""
    words = [PLACEHOLDERS.get(word, word) for word in shlex.split(command, comments=True)]
    return shlex.join([*words, "--help"]) + " >/dev/null" if words[0] == "aether" else ":"


def typed(command, output):
    """Returns the shell's line for a command."""
    if project := PROJECT.match(command):
        return f"test -x {shlex.quote(str(ROOT / project['script']))}" if project["script"] else ":"
    if SERVER.match(command):
        return f"serve {command}"
    if command.startswith("aether app run"):
        return f'serve {command}; kill -INT "$serving"; wait "$serving"; unset serving'
    if command.endswith("after a moment"):
        return f"after_a_moment {shlex.quote(command)} {shlex.quote(pattern(output))}"
    return command


def script(page):
    """Returns a page's commands, and the expected output of each block by the name of its file."""
    lines, expected = [], {}
    # Other pages start their nodes themselves, or need none.
    has_testnet = bool(TESTNET.search(page))
    if has_testnet:
        lines.append("open_testnet")
    for number, block in enumerate(BLOCK.finditer(page)):
        if saved := SAVED.search(block["before"]):
            lines.append(f"cat >{saved[1]} <<'END'\n{block['text']}END")
        if block["language"] not in ("sh", "console", "python"):
            continue
        steps = with_patterns(block)
        if block["before"].startswith("<!-- not typed: "):
            if block["language"] != "python":
                lines += [check_syntax(command) for command, _ in steps]
            continue
        if has_testnet:
            has_server = any(SERVER.match(command) for command, _ in steps)
            lines.append("own_terminal" if has_server else "testnet_terminal")
        name = f"block-{number}"
        lines += [f"exec >~/../{name}", *(typed(*step) for step in steps)]
        if all(output is not None for _, output in steps):
            expected[name] = "".join(output for _, output in steps)
    return lines, expected


def type_page(path, show):
    """Returns what went wrong on a page, if anything."""
    lines, expected = script(path.read_text())
    with tempfile.TemporaryDirectory() as scratch:
        home = Path(scratch, "home")
        home.mkdir()
        program = Path(scratch, "page.sh")
        program.write_text("\n".join([(HERE / "reader.sh").read_text(), *lines, ""]))
        # All that the page starts ends with its process namespace.
        isolated = ["unshare", "-rnpf", "--mount-proc", "--kill-child"]
        ran = subprocess.run(
            ["timeout", "-s", "KILL", "600", *isolated, "bash", program],
            cwd=home,
            env={"HOME": str(home), "TMPDIR": scratch, "PATH": os.environ["PATH"]},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if show:
            for name in filter(lambda name: Path(scratch, name).exists(), expected):
                print(f"--- {path.name}, {name}\n{Path(scratch, name).read_text()}", end="")
        if ran.returncode != 0:
            return f"exit status {ran.returncode}\n{ran.stderr[-3000:]}"
        for name, wanted in expected.items():
            got = Path(scratch, name).read_text()
            if not fnmatchcase("".join(got.split()), pattern(wanted)):
                return f"expected\n{wanted}but got\n{got}"
    return None


def has_new_examples(page: Path, commit: str) -> bool:
    """Whether a page is typed otherwise than at a commit. Without a commit, every page is."""
    show = ["git", "-C", ROOT, "show", f"{commit}:{page.resolve().relative_to(ROOT).as_posix()}"]
    before = subprocess.run(show, capture_output=True, text=True, check=False).stdout
    try:
        typed_before = script(before)
    except SystemExit:
        # The page was faulty then.
        return True
    return not commit or typed_before != script(page.read_text())


def pages_of_turn(pages: list[Path], turn: int, since: str | None) -> list[Path]:
    """Returns the pages that need no testnet, this turn's share of the others, and changed ones."""
    slow = [page for page in pages if page.name != "README.md" and TESTNET.search(page.read_text())]
    changed = [page for page in slow if since is not None and has_new_examples(page, since)]
    wanted = slow[turn % TURNS :: TURNS] + changed
    chosen = [page for page in slow if page in wanted]
    print(f"turn {turn}: typing {len(chosen)} of the {len(slow)} pages that need a testnet")
    return [page for page in pages if page in chosen or page not in slow]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turn", type=int)
    parser.add_argument("--since", help="add the pages whose examples differ from this commit's")
    parser.add_argument("--show", action="store_true", help="print what the examples print")
    parser.add_argument("pages", type=Path, nargs="*")
    arguments = parser.parse_args()
    pages = arguments.pages or [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
    if arguments.turn is not None:
        pages = pages_of_turn(pages, arguments.turn, arguments.since)
    failures = 0
    with ThreadPoolExecutor(2) as pool:
        problems = pool.map(lambda page: type_page(page, arguments.show), pages)
        for page, problem in zip(pages, problems, strict=True):
            print(f"{page.name}: {problem or 'ok'}", flush=True)
            failures += problem is not None
    sys.exit(failures > 0)


if __name__ == "__main__":
    main()
