"""Leaves those operations in an OpenAPI document that may be tried with any arguments."""

import json
import sys
from pathlib import Path
from typing import Any

# Each of these reaches out to another host that its arguments name, or to files beside the node's.
LEFT_OUT = {
    "dialPeer": "connects to any address",
    "joinBroker": "dials the addresses in a ticket",
    "joinGroup": "dials the addresses in a ticket",
    "joinPmap": "dials the addresses in a ticket",
    "joinShardmap": "dials the addresses in a ticket",
    "joinSpace": "dials the addresses in a ticket",
    "joinStore": "dials the addresses in a ticket",
    "restoreBroker": "reads any file of the machine",
    "restoreShardmap": "reads any file of the machine",
    "restoreStore": "reads any file of the machine",
    "setCdnPattern": "has the node ask any server",
    "setCdnSource": "has the node ask any server",
    "warmCdn": "has the node ask a site's servers",
    "addBlobFromPath": "reads any file of the machine",
    "exportBlob": "writes to any folder of the machine",
}


def has_end(operation: dict[str, Any]) -> bool:
    """Whether an answer ends by itself, as streams of events don't."""
    answer = operation["responses"].get("200", {})
    return "text/event-stream" not in answer.get("content", {})


def main(source: Path, target: Path) -> None:
    document = json.loads(source.read_text())
    missing = set(LEFT_OUT)
    for item in document["paths"].values():
        for method, operation in list(item.items()):
            name = operation["operationId"]
            missing.discard(name)
            if name in LEFT_OUT or not has_end(operation):
                del item[method]
    if missing:
        sys.exit(
            f"the document has no {', '.join(sorted(missing))}: what is left out now?"
        )
    document["paths"] = {path: item for path, item in document["paths"].items() if item}
    target.write_text(json.dumps(document))


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
