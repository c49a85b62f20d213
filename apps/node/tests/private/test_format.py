"""Every key, nonce and key record is what docs/reference/private-design.md derives."""

import pytest

from archive import REMOVAL, Entry
from cipher import GROUNDS, KeyRecord, derive, public_key
from conftest import History
from reader import HASHES, KEY_RECORDS, SEALED, Reader, ciphertexts, key_records, puts_in

pytestmark = pytest.mark.xdist_group("history")


@pytest.fixture(scope="module")
def owner(history: History) -> Reader:
    return Reader(history.archive, history.seeds["Ada"])


def test_payloads_have_only_the_documented_groups(history: History) -> None:
    forms = {tuple(entry.payload) for entry in history.archive.entries}
    assert forms == {(), (SEALED,), (KEY_RECORDS,), (HASHES,)}


def test_no_key_and_nonce_repeat(owner: Reader) -> None:
    pairs = [(sealed.key_id, sealed.nonce) for sealed in ciphertexts(owner.archive)]
    assert len(set(pairs)) == len(pairs)
    # All files have the same nonces.
    file_keys = {record["key"] for _, record in owner.puts("aether attachments")}
    assert len(file_keys) == len(owner.archive.files)


def test_nonces_are_derived(owner: Reader) -> None:
    for sealed in ciphertexts(owner.archive):
        key = owner.keys[sealed.key_id]
        plaintext = owner.plaintexts[sealed.entry.id]
        assert sealed.nonce == derive("content nonce", key, sealed.associated, plaintext)[:24]


def test_key_records_are_derived(owner: Reader) -> None:
    for record in key_records(owner.archive):
        key = owner.keys[record.key_id]
        assert record == KeyRecord.seal(key, owner.archive.space, record.recipient)


def test_keys_are_derived_from_all_earlier_removals(history: History, owner: Reader) -> None:
    space = history.archive.space
    entries = history.archive.entries
    seeds = {public_key(seed): seed for seed in history.seeds.values()}
    authorities = {entry.feed: entry.authority for entry in entries if entry.authority}
    removals = [entry for entry in entries if entry.access.startswith(REMOVAL)]
    removals.sort(key=lambda removal: removal.time)

    def key(entry: Entry, known: list[Entry]) -> bytes:
        known = sorted(known, key=lambda removal: removal.id)
        last = {removal.feed: removal.id + authorities[removal.feed] for removal in known}
        grounds = derive("key grounds", GROUNDS, *reversed(last.values()))
        hashes = derive("removals", *(removal.hash for removal in known))
        seed = seeds[entry.author]
        secret = derive("content key", seed, space, entry.incarnation, hashes, grounds)
        return secret + grounds

    for sealed in ciphertexts(history.archive):
        # An author may have removals that it hasn't cited yet.
        cited = len(history.archive.removals_before(sealed.entry))
        keys = [key(sealed.entry, removals[:count]) for count in range(cited, len(removals) + 1)]
        assert owner.keys[sealed.key_id] in keys


def test_the_plain_map_has_only_ids_and_sizes(history: History) -> None:
    rows = [row for entry in history.archive.entries for row in puts_in(entry.payload, HASHES)]
    sizes = {file.hex(): len(content) for file, content in history.archive.files.items()}
    assert dict(rows).keys() == sizes.keys()
    for name, row in rows:
        assert row == {"id": name, "size": sizes[name], "media_type": "application/octet-stream"}
