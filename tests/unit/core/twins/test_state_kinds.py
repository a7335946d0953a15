"""A state kind or an index is one entry in the table; a key of no kind is refused everywhere.

The artificial kind here is a note: a text in a twin's tree, with an index from texts to notes.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import admit, create, put_rule, set_, update
from tests.support.proofs.stored_ledger import DEVICE, Ledger
from twinledger.client import proofs as ask
from twinledger.client.operations import send_command
from twinledger.consensus import Index, Term
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import MapForm, encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.catalogue import SOURCES, complete
from twinledger.core.twins import state_kinds
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import encoded_origin, store_update
from twinledger.core.twins.commands import load_list
from twinledger.core.twins.operations.registry import KINDS
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_kinds import (
    INCOMING,
    TABLE,
    KindTable,
    Readers,
    StateIndex,
    TwinLeafKind,
    leaf_records,
)
from twinledger.core.twins.tree import leaf_salt
from twinledger.server.certifying.divergence import state_difference
from twinledger.server.services.rendering import twin_message
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.reader import NoBodies
from twinledger.server.storage.chain.record_names import name_record
from twinledger.server.storage.chain.records import index_key
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REBUILD_CHAIN
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.snapshots.content import take_snapshot
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.install import install_chain
from twinledger.v1.peer_service_pb2 import StateLeaf, StateValue

NOTE_FORM = MapForm(origin=dict, salt=bytes, text=str)


def note_by_text(key: bytes, raw: bytes) -> Iterator[bytes]:
    _, _, text = NOTE_FORM.split(raw)
    yield text.encode() + b"\0" + key


BY_TEXT = StateIndex("note by text", b"N", note_by_text)
NOTE = TwinLeafKind(
    prefix=b"note/",
    readers=Readers.TWIN_ADMINISTRATORS,
    name="note",
    plural="notes",
    form=NOTE_FORM,
    check_name=names.relationship,
    read=lambda _twin_id, _key, record: record["text"],
    indexes=(BY_TEXT,),
)
NOTE_WORDS = {
    "present[note]": (["twin_id", "it"], " the note {value(it.text)} on {name(twin_id)}"),
    "absent[note]": (["twin_id", "top", "rest"], " no {top}/{name(rest)} on {name(twin_id)}"),
    "leaf_count[note]": (["count"], " [count?{plural(count, 'note')}]"),
}


def write_notes(state: StateDraft, operation: Any, context: Context) -> Event:
    """Replaces the effect of an update: each change writes a note, or deletes it if it is empty."""
    origin = encoded_origin(context, None)
    for change in operation.changes:
        key = f"note/{operation.twin_id}/{change.path}".encode()
        salt = leaf_salt(context.salt, context.operation_index, f"note/{change.path}".encode())
        if change.value:
            state.put(key, NOTE_FORM.join(origin, encode(salt), encode(change.value)))
        else:
            state.delete(key)
    twin = load_twin(state, operation.twin_id)
    return store_update(state, twin, context, EventKind.TWIN_UPDATED)


@pytest.fixture
def ledger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Ledger]:
    """A pump with two notes; a third was deleted, and one has had another text."""
    monkeypatch.setattr(state_kinds, "TABLE", KindTable(*TABLE.kinds, NOTE))
    for template, source in NOTE_WORDS.items():
        monkeypatch.setitem(SOURCES, template, source)
    monkeypatch.setitem(KINDS, "update_twin", replace(KINDS["update_twin"], apply=write_notes))
    ledger = Ledger(tmp_path)
    ledger.commit(create("pump", set_("flow", 1)))
    ledger.commit(update("pump", set_("seal", "worn"), set_("rotor", "new"), set_("cap", "worn")))
    ledger.commit(update("pump", set_("seal", "new"), set_("rotor", "new"), set_("cap", "")))
    yield ledger
    ledger.stored.close()


def forget_notes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(state_kinds, "TABLE", TABLE)


def snapshot_of(ledger: Ledger) -> SnapshotFiles:
    header = ledger.newest.header
    position = Position(Index(header.height), Term(header.term), bytes(32))
    folder = SnapshotFolder(ledger.folder / "snapshots")
    return take_snapshot(folder, ledger.stored.store, ledger.genesis.chain_id, position)


@contextmanager
def installed(ledger: Ledger, files: SnapshotFiles) -> Iterator[None]:
    """Lets the ledger answer from a chain that was made from a snapshot."""
    path, original = ledger.folder / "installed", ledger.stored.store
    install_chain(path, files, original.header_bytes(0), NoBodies(), check_room=None)
    store = ChainStore(Database(path, REBUILD_CHAIN, cache_bytes=1 << 20), NoBodies(), 4, 0)
    store.resume()
    ledger.stored.store = store
    try:
        yield
    finally:
        ledger.stored.store = original
        store.close()


def bundle(ledger: Ledger, question: ask.Question) -> bytes:
    return ledger.answer(UTILITY, question.to_message(0)).bundle


def check_notes(ledger: Ledger) -> None:
    indexed = list(ledger.stored.store.scan_index(BY_TEXT, b""))
    assert indexed == [b"new\0note/pump/rotor", b"new\0note/pump/seal"]
    whole = verify(bundle(ledger, ask.twin("pump")), ledger.genesis.chain_id)
    notes = whole.claim.facts["twin"]["notes"]
    assert {each["key"]: each["text"] for each in notes} == {
        "note/rotor": "new",
        "note/seal": "new",
    }
    assert "exactly 1 property, 0 relationships and 2 notes" in " ".join(whole.sentences)
    for key, text in (("note/seal", "new"), ("note/cap", None)):
        one = verify(bundle(ledger, ask.twin_property("pump", key)), ledger.genesis.chain_id)
        assert (one.claim.facts["leaf"] or {}).get("text") == text


def test_a_new_kind_and_its_index_survive_blocks_and_are_proven(ledger: Ledger):
    check_notes(ledger)


def test_a_new_kind_and_its_index_survive_a_snapshot(ledger: Ledger):
    with installed(ledger, snapshot_of(ledger)):
        check_notes(ledger)


def test_open_requests_are_proven_from_a_snapshot_without_any_block(ledger: Ledger):
    deadline_us = ledger.newest.header.time_us + 3_600_000_000
    ledger.commit(send_command("pump", "motor/start", 5, deadline=deadline_us))
    with installed(ledger, snapshot_of(ledger)):
        whole = verify(bundle(ledger, ask.twin("pump")), ledger.genesis.chain_id)
        assert [each.number for each in load_list(ledger.stored.store, TwinId("pump"))] == [4]
    (request,) = whole.claim.facts["twin"]["commands"]
    assert (request["name"], request["number"], request["value"]) == ("motor/start", 4, 5)
    sent = "held request 4 (motor/start) to pump, sent by utility/admin with the value 5"
    assert f"{sent}, with no answer" in " ".join(whole.summary)


def test_a_new_kind_is_summarized_in_its_own_words_and_only_where_it_occurs(ledger: Ledger):
    def summary(question: ask.Question) -> str:
        return " ".join(verify(bundle(ledger, question), ledger.genesis.chain_id).summary)

    ledger.commit(create("tank", set_("level", 1)))
    assert 'held the note "new" on pump' in summary(ask.twin("pump"))
    assert 'held the note "new" on pump' in summary(ask.twin_property("pump", "note/seal"))
    assert "held no note/cap on pump" in summary(ask.twin_property("pump", "note/cap"))
    assert "exactly 1 property and 0 relationships for it" in summary(ask.twin("tank"))


def test_a_plain_read_fails_rather_than_leave_out_a_kind_that_it_cannot_show(ledger: Ledger):
    store, pump = ledger.stored.store, TwinId("pump")
    with pytest.raises(AttributeError, match="notes"):
        twin_message(load_twin(store, pump), leaf_records(store.scan, pump))


def test_a_kind_without_words_is_refused():
    with refused(Code.INTERNAL, "no words for note"):
        complete("present", KindTable(*TABLE.kinds, NOTE).leaf_kinds)


def test_a_new_kind_is_proven_only_to_its_readers(ledger: Ledger):
    ledger.commit(admit(DEVICE.identity, DEVICE.key.public_key, Role.DEVICE), by=MAKER)
    ledger.commit(put_rule("pump", "everyone", Permission.READ))
    ledger.ask(DEVICE, ask.twin_property("pump", "reported/flow"))
    for question in (ask.twin("pump"), ask.twin_property("pump", "note/seal")):
        with refused(Code.ACCESS_DENIED):
            ledger.ask(DEVICE, question)
    ledger.commit(put_rule("pump", f"identity:{DEVICE.identity}", Permission.ADMINISTER))
    ledger.ask(DEVICE, ask.twin_property("pump", "note/seal"))


def test_a_difference_in_a_new_kind_is_named(ledger: Ledger):
    store, header = ledger.stored.store, ledger.newest.header
    (value, proof), leaves = ChainProofs(store).twin(TwinId("pump"), header.height)
    certified = StateValue(
        value=value, proof=proof.encode(), leaves=[StateLeaf(**leaf._asdict()) for leaf in leaves]
    )
    assert state_difference(store.trees, b"twin/pump", certified, header) is None
    store._database.write([(b"snote/pump/seal", None)], sync=False)
    difference = state_difference(store.trees, b"twin/pump", certified, header) or ""
    assert "twin pump, note/seal: nothing here, a note certified" in difference
    assert name_record(index_key(BY_TEXT, b"new"), b"").words == "note by text 'new'"


def test_no_block_writes_a_key_of_an_unknown_kind(ledger: Ledger, monkeypatch: pytest.MonkeyPatch):
    forget_notes(monkeypatch)
    with refused(Code.INTERNAL, "'note/pump/seal' is of no known state kind"):
        ledger.commit(update("pump", set_("seal", "lost")))


def test_a_snapshot_with_an_unknown_kind_is_refused(
    ledger: Ledger, monkeypatch: pytest.MonkeyPatch
):
    files = snapshot_of(ledger)
    forget_notes(monkeypatch)
    with refused(Code.SNAPSHOT_INVALID, "of no known state kind"), installed(ledger, files):
        pass


def test_a_proof_with_an_unknown_kind_is_refused(ledger: Ledger, monkeypatch: pytest.MonkeyPatch):
    questions = [
        ask.twin("pump"),
        ask.twin_property("pump", "note/seal"),
        ask.parts({"pump": ["note/seal"]}),
    ]
    bundles = [bundle(ledger, question) for question in questions]
    forget_notes(monkeypatch)
    for raw in bundles:
        with refused(Code.PROOF_PROPERTY, "no twin has anything at 'note/"):
            verify(raw, ledger.genesis.chain_id)


def test_a_request_for_an_unknown_kind_is_refused(ledger: Ledger):
    for question in (
        ask.state([b"other/pump"]),
        ask.twin_property("pump", "other/seal"),
        ask.parts({"pump": ["other/seal"]}),
    ):
        with refused(Code.BAD_REQUEST):
            bundle(ledger, question)


@pytest.mark.parametrize(
    "kind",
    [
        replace(NOTE, prefix=b"twin/"),
        replace(NOTE, prefix=b"note/more/"),
        replace(NOTE, sections=(b"reported/",)),
        replace(NOTE, form=MapForm(origin=dict, text=str)),
        replace(NOTE, indexes=(replace(BY_TEXT, tag=INCOMING.tag),)),
        replace(NOTE, indexes=(replace(BY_TEXT, tag=b"NN"),)),
    ],
)
def test_the_table_refuses_a_kind_that_collides_or_is_incomplete(kind: TwinLeafKind):
    with refused(Code.INTERNAL):
        KindTable(*TABLE.kinds, kind)


def test_no_index_has_the_tag_of_other_records_of_the_chain():
    assert all(index_key(index, b"") for index in TABLE.indexes.values())
    with refused(Code.INTERNAL):
        index_key(replace(BY_TEXT, tag=b"s"), b"")


def test_the_page_of_formats_lists_the_same_kinds():
    pages = [each.read_text() for each in (Path(__file__).parents[4] / "docs/formats").glob("*.md")]
    section = "".join(
        re.findall(r"(?s)\n#+ (?:State|Allowances)\n(.*?)(?=\n#|$)", "\n".join(pages))
    )
    keys = " ".join(re.findall(r"(?m)^\| (`[^|]*)", section))
    prefixes = {prefix.encode() for prefix in re.findall(r"`([a-z-]+/?)", keys)}
    assert prefixes == set(TABLE.by_prefix)
