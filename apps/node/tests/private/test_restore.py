"""A restore names the access that it brings back."""

import shlex
from pathlib import Path

from nodes import SPACE, Mesh, Node


def test_restore_names_tokens_guests_grants_and_invites(tmp_path: Path) -> None:
    app = tmp_path / "album"
    app.mkdir()
    (app / "index.html").write_text("<h1>Album</h1>")
    backup = tmp_path / "node.backup"
    with Mesh(tmp_path, "--app", "album=127.0.0.1:0") as mesh:
        node = mesh.start("original")
        node.run("space", "create", SPACE, "--access", "private")
        node.run("app", "publish", app, "--grant", "topic:news")
        node.run("app", "invite", "album", "grandma")
        token, old_token = (node.json("api", "token") for _ in range(2))
        invite, old_invite = (node.json("space", "invite", SPACE, "reader") for _ in range(2))
        node.run("api", "revoke", old_token["id"])
        node.run("space", "uninvite", SPACE, old_invite["id"])
        node.run("backup", "create", backup)

    result = Node(tmp_path, "text").attempt("backup", "restore", backup)
    text = (result.stdout + result.stderr).decode()
    assert result.returncode == 0, text
    access = Node(tmp_path, "json").json("backup", "restore", backup)["access"]
    names = [token["id"], "grandma", "topic:news"]
    assert len(access) == len({row["kind"] for row in access}) == len(names), access
    for name in names:
        assert any(name in row["revoke"] for row in access), (name, text)
    for row in access:
        assert row["what"] in text
        assert row["revoke"] in text
    for absent in old_token["id"], old_invite["id"], invite["id"], token["token"], invite["link"]:
        assert absent not in text

    # The commands that it prints end that access.
    with Mesh(tmp_path) as mesh:
        node = mesh.start("json")
        for row in access:
            node.run(*shlex.split(row["revoke"])[1:])
        node.run("backup", "create", backup)
    assert Node(tmp_path, "again").json("backup", "restore", backup)["access"] == []
