"""Private values and files over REST: readers get them, and the mirror keeps nothing of them."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import pytest
import requests
from sqlalchemy import select

from tests.support.cli.user import until
from tests.support.ledger.refusals import refused
from tests.support.mirror.rig import DAY_US, Rig, restricted
from tests.support.storage.disks import on_disk
from twinledger.client import operations as op
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import contents

READER, OTHER, BLIND = "c-reader", "c-other", "c-blind"
READERS = [f"identity:utility/{name}" for name in (READER, BLIND, "admin")]
MARKER = "marker-5be1c07d"
LONG = MARKER.encode().ljust(CHUNK_BYTES + 7, b"x")


@pytest.fixture(scope="module", autouse=True)
def logins(rig: Rig) -> None:
    for name in (READER, OTHER, BLIND):
        rig.admit(name)


def private(rig: Rig, twin_id: str, value: int | str, **options) -> int:
    receipt = rig.ledger.content.set(twin_id, {"price": value}, readers=READERS, **options)
    rig.wait_for(receipt.height)
    return receipt.height


def attach(rig: Rig, twin_id: str, name: str, raw: bytes, **options) -> None:
    rig.wait_for(
        rig.ledger.content.attach(twin_id, raw, name=name, readers=READERS, **options).height
    )


@pytest.fixture(scope="module")
def vault(rig: Rig, logins: None) -> str:
    rig.write(op.create_twin("vault", set={"a": 1}), *restricted("vault", BLIND, "reported/a"))
    private(rig, "vault", MARKER)
    attach(rig, "vault", "long.bin", LONG)
    return "/twins/vault"


def test_a_reader_gets_the_value_and_the_file_and_another_only_the_record(rig, vault):
    assert rig.get(f"{vault}/values/price", READER)["value"] == MARKER
    assert rig.request(f"{vault}/files/long.bin", READER).content == LONG
    assert rig.get(f"{vault}/contents/file/long.bin", READER)["size"] == len(LONG)
    for path in ("values/price", "files/long.bin"):
        assert rig.refusal(f"{vault}/{path}", OTHER) == (403, "NOT_A_READER")
    for path in ("reported/price", "file/long.bin"):
        detail = rig.get(f"{vault}/contents/{path}", OTHER)
        assert (detail["refusal"], detail["value"], detail["size"]) == ("NOT_A_READER", None, 0)
        assert detail["record"]["origin"]["authors"] == ["utility/admin"]
    (holder,) = rig.get(f"{vault}/holders/reported/price", OTHER)
    assert (holder["member"], holder["state"]) == ("utility", "holds")


def test_the_record_comes_alone_if_a_starting_mirror_still_waits_for_its_node(
    rig, vault, monkeypatch
):
    monkeypatch.setattr(contents, "ASKING_S", 0.01)
    monkeypatch.setattr(rig.mirror.follower, "_ledger", None)
    monkeypatch.setattr(rig.mirror.follower, "_has_tried", asyncio.Event())
    assert rig.get(f"{vault}/contents/reported/price", READER)["refusal"] == "CONNECTION_LOST"


def test_a_mirror_that_has_not_caught_up_gives_no_private_bytes(rig, vault, monkeypatch):
    monkeypatch.setattr(contents, "ASKING_S", 0.01)
    monkeypatch.setattr(rig.mirror.follower.tracker, "wait_until_caught_up", asyncio.Event().wait)
    for path in ("values/price", "files/long.bin"):
        assert rig.refusal(f"{vault}/{path}", READER) == (503, "MIRROR_NOT_READY")
    reference = rig.ledger.content.find("vault")[0].reference

    async def first_chunk() -> bytes:
        return await anext(contents.chunks(rig.mirror, f"utility/{READER}", reference))

    with refused(Code.MIRROR_NOT_READY):
        rig.run(first_chunk())


def test_a_reader_whom_the_policy_keeps_out_does_not_even_get_the_record(rig, vault):
    twin = rig.get(vault, BLIND, proof="true")
    assert (twin["contents"], twin["partial"]) == ([], True)
    for path in ("contents/reported/price", "holders/reported/price", "files/long.bin"):
        assert rig.refusal(f"{vault}/{path}", BLIND) == (404, "CONTENT_NOT_FOUND")


def test_no_table_and_no_twin_has_anything_of_the_content(rig, vault):
    rig.get(f"{vault}/values/price")
    with rig.mirror.database.reading(None) as connection:
        rows = {
            name: connection.execute(select(table)).all()
            for name, table in schema.metadata.tables.items()
        }
    assert ("vault", "reported/price") in [row[:2] for row in rows["contents"]]
    assert MARKER not in repr([list(map(tuple, each)) for each in rows.values()])
    assert MARKER not in rig.request(vault).text + rig.request(f"{vault}/history").text


@pytest.mark.full
def test_no_file_of_the_mirror_or_its_node_has_what_was_read_and_then_erased(rig):
    marker = "marker-0d41aa97"
    rig.write(op.create_twin("purged", set={"label": "a public label"}))
    private(rig, "purged", marker)
    attach(rig, "purged", "scan", marker.encode() * 100_000)
    assert rig.get("/twins/purged/values/price", READER)["value"] == marker
    assert marker in rig.request("/twins/purged/files/scan", READER).text
    rig.wait_for(rig.ledger.content.erase("purged", everything=True).height)
    assert all(each.settled for each in rig.ledger.content.wait("purged"))
    folders = [rig.logins.parent]
    if rig.database_url.startswith("sqlite"):
        folders.append(Path(rig.database_url.removeprefix("sqlite:///")).parent)
    for disk in map(on_disk, folders):
        assert b"a public label" in disk, "the search would not find it"
        assert marker.encode() not in disk


def test_only_pictures_and_pdfs_keep_their_type_and_nothing_may_run_or_be_cached(rig):
    rig.write(op.create_twin("album"))
    expected = {
        "text/html": ("application/octet-stream", "attachment", "DENY"),
        "image/svg+xml": ("application/octet-stream", "attachment", "DENY"),
        "image/png": ("image/png", "inline", "DENY"),
        "application/pdf": ("application/pdf", "inline", "SAMEORIGIN"),
    }
    for media_type, (sent_as, disposition, framing) in expected.items():
        attach(rig, "album", "page", b"<script>hit()</script>", media_type=media_type)
        headers = rig.request("/twins/album/files/page").headers
        assert (headers["Content-Type"], headers["X-Frame-Options"]) == (sent_as, framing)
        assert headers["Content-Disposition"] == f'{disposition}; filename="page"'
        assert headers["Content-Security-Policy"].startswith("default-src 'none'")
        assert "script-src" not in headers["Content-Security-Policy"]
        assert headers["Cache-Control"] == "no-store"
        assert headers["X-Content-Type-Options"] == "nosniff"


def test_earlier_values_are_there_until_they_are_erased_and_the_twin_stays_provable(rig):
    rig.write(op.create_twin("ward"))
    first = private(rig, "ward", 1, observed_at=DAY_US)
    private(rig, "ward", 2)
    price = "/twins/ward/values/price"
    assert rig.get(price, READER)["value"] == 2
    assert rig.get(price, READER, at=first)["value"] == 1
    assert rig.get(price, READER, time=DAY_US)["value"] == 1
    assert rig.refusal(price, READER, time=DAY_US - 1) == (404, "PROPERTY_NOT_FOUND")
    assert rig.get("/twins/ward/contents/reported/price", READER, version=2)["value"] == 1
    assert rig.get("/twins/ward", READER, at=first, proof="true")["contents"][0]["number"] == 2

    rig.wait_for(rig.ledger.content.erase("ward", "price").height)
    assert rig.refusal(price, READER) == rig.refusal(price, at=first) == (409, "CONTENT_ERASED")
    assert rig.get("/twins/ward", proof="true")["contents"][0]["erasure"]["authors"]
    holders = "/twins/ward/holders/reported/price"
    until(lambda: rig.get(holders)[0]["state"] == "destroyed", "the node destroys it")


def test_a_reader_that_was_added_to_the_mirrors_records_fails_the_twins_proof(rig, vault):
    key = b"content/vault/reported/price"
    with rig.mirror.database.reading(None) as connection:
        raw = connection.scalar(select(schema.records.c.value).filter_by(key=key))
    is_sqlite = rig.database_url.startswith("sqlite")
    where = f"key = x'{key.hex()}'" if is_sqlite else f"key = '\\x{key.hex()}'"
    with rig.tampered("records", "value", raw.replace(b"c-blind", b"c-other"), where):
        assert rig.refusal(vault, proof="true")[1] == "PROOF_DIFFERS"


def test_a_download_ends_when_its_reader_is_removed(rig):
    rig.write(op.create_twin("archive"))
    attach(rig, "archive", "long.bin", LONG)
    (record,) = rig.ledger.content.find("archive")
    stream = contents.chunks(rig.mirror, f"utility/{READER}", record.reference)

    async def next_chunk() -> bytes:
        return await anext(stream)

    assert rig.run(next_chunk()) == LONG[:CHUNK_BYTES]
    rig.wait_for(rig.ledger.content.unshare("archive", "long.bin", READERS[:1]).height)
    with refused(Code.NOT_A_READER):
        rig.run(next_chunk())


def test_a_download_that_fails_midway_cannot_look_whole(rig, vault, monkeypatch):
    whole = contents.chunks

    async def failing(*arguments):
        async with aclosing(whole(*arguments)) as stream:
            yield await anext(stream)
        raise LedgerError(Code.CONTENT_MISMATCH)

    monkeypatch.setattr(contents, "chunks", failing)
    with pytest.raises(requests.RequestException):
        rig.request(f"{vault}/files/long.bin")


def test_a_download_continues_with_a_range_unless_the_file_is_another(rig, vault):
    def get(span: str, by: str | None = None, **more: str):
        headers = {"Range": f"bytes={span}", **more}
        return rig.request(f"{vault}/files/long.bin", by, headers=headers)

    start = get("2-5")
    assert (start.status_code, start.content) == (206, LONG[2:6])
    assert start.headers["Content-Range"] == f"bytes 2-5/{len(LONG)}"
    assert get("6-", **{"If-Range": start.headers["ETag"]}).content == LONG[6:]
    assert get("-3").content == get(f"{len(LONG) - 3}-{2**62}").content == LONG[-3:]
    other = get("6-", **{"If-Range": '"another"'})
    assert (other.status_code, other.content) == (200, LONG)
    beyond = get(f"{len(LONG)}-")
    assert (beyond.status_code, beyond.headers["Content-Range"]) == (416, f"bytes */{len(LONG)}")
    assert get(f"{len(LONG)}-", OTHER).status_code == 403  # or it would tell the size


def test_a_mirror_that_catches_up_says_how_far_behind_it_is(rig, monkeypatch):
    assert "Twinledger-Blocks-Behind" not in rig.request("/twins").headers
    behind = Progress(height=3, history_height=3, certified_height=10)
    monkeypatch.setattr(type(rig.mirror.follower), "progress", behind)
    assert rig.request("/twins").headers["Twinledger-Blocks-Behind"] == "7"
