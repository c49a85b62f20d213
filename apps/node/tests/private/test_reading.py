"""Whose key opens what in a keeper's export."""

import pytest

from archive import parse_payload
from cipher import public_key
from conftest import History
from reader import Reader, ciphertexts, key_records, map_id

pytestmark = pytest.mark.xdist_group("history")


@pytest.mark.parametrize("member", ["laptop", "friend", "newcomer", "Ada"])
def test_a_members_key_or_the_words_open_everything(history: History, member: str) -> None:
    reader = Reader(history.archive, history.seeds[member])
    assert len(reader.plaintexts) == len(list(ciphertexts(history.archive)))
    assert dict(reader.puts("days")) == history.content.values
    assert reader.attachments() == history.content.files


def test_the_keepers_key_opens_nothing(history: History) -> None:
    reader = Reader(history.archive, history.seeds["keeper"])
    assert not reader.keys
    assert not reader.plaintexts


def test_no_key_record_is_addressed_to_the_keeper(history: History) -> None:
    recipients = {record.recipient for record in key_records(history.archive)}
    left_out = [name for name, seed in history.seeds.items() if public_key(seed) not in recipients]
    assert left_out == ["keeper"]


@pytest.mark.parametrize(
    ("member", "node"), [("desktop", "desktop"), ("Ben", "desktop"), ("phone", "phone")]
)
def test_a_removed_member_opens_only_earlier_entries(
    history: History, member: str, node: str
) -> None:
    removed = history.removed[node]
    all_keys = Reader(history.archive, history.seeds["Ada"]).keys.values()
    stored = [key for key in all_keys if key[:32] in removed.backup]
    received = Reader(removed.archive, history.seeds[node]).keys.values()
    assert received
    assert stored

    reader = Reader(history.archive, history.seeds[member], [*stored, *received])
    earlier = {sealed.entry.id for sealed in ciphertexts(removed.archive_before)}
    assert earlier <= reader.plaintexts.keys()
    # Nodes write people's cards by themselves, also while a removal is on its way to them.
    for entry in history.archive.entries:
        if entry.id in reader.plaintexts.keys() - earlier:
            assert list(parse_payload(reader.plaintexts[entry.id])) == [map_id("aether people")]
            gone = [removal.access[1:33] for removal in history.archive.removals_before(entry)]
            assert public_key(history.seeds[member]) not in gone
    assert dict(reader.puts("days")) == removed.content_before.values
    assert reader.attachments() == removed.content_before.files
