"""Content reaches the named members and nobody else, whatever others try, and can be erased.

The nodes talk in plaintext here, so that the test can search everything that crosses a link.
"""

import asyncio
import os
import re
import time
import zlib
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from scripts.benchmark.links import Link
from tests.integration.content.holders import (
    AUTHOR,
    FILE,
    MEMBERS,
    OUTSIDER,
    READER,
    THIRD,
    Holders,
    code_of,
    readers,
    running_holders,
    states,
    until,
)
from tests.support.storage.disks import on_disk
from twinledger.client import Code, connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.devnet.upgrading import put_in_force
from twinledger.system.rpc import from_rpc
from twinledger.v1.holder_service_pb2 import OfferContentRequest
from twinledger.v1.holder_service_pb2_grpc import HolderServiceStub

CARRIED = defaultdict[Link, bytearray](bytearray)


@pytest.fixture(scope="module")
def holders(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Holders]:
    carry = Link._carry

    async def tapped(link: Link, source: asyncio.StreamReader, sink: Any) -> None:
        async def read(count: int) -> bytes:
            data = await source.read(count)
            CARRIED[link] += data
            return data

        await carry(link, SimpleNamespace(read=read), sink)  # type: ignore[arg-type]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Link, "_carry", tapped)
        with running_holders(tmp_path_factory.mktemp("secrecy"), insecure=True) as running:
            yield running
    CARRIED.clear()


def on_the_wire(holders: Holders, member: str) -> bytes:
    """Returns all that a member's node has sent to other nodes or received from them."""
    links = holders.links._links.items()
    return b"".join(bytes(CARRIED[link]) for ends, link in links if f"{member}-1" in ends)


def fetched_by(holders: Holders, member: str, reference: Reference) -> Code | None:
    """Asks the author's node for content as a member's node would; returns the refusal."""
    layout = holders.devnet.layout
    with grpc.insecure_channel(layout.node(f"{AUTHOR}-1").peer_address) as channel:
        parts = HolderServiceStub(channel).FetchContent(holders.fetch(member, reference))
        try:
            assert next(iter(parts)).header
        except grpc.RpcError as error:
            return from_rpc(error, "the author's node").code  # type: ignore[arg-type]
    return None


def test_a_private_value_reaches_only_its_holders_and_is_gone_after_an_erasure(holders):
    twin_id, marker, public = holders.new_twin(), os.urandom(16).hex(), os.urandom(16).hex()
    with holders.client(AUTHOR) as author, holders.client(READER) as reader:
        author.twins.update(twin_id, set={"label": public})
        author.content.set(twin_id, {"price": marker}, readers=readers(READER))
        reader.linearize()  # it has seen no receipt
        assert reader.content.get(twin_id, "price") == marker
        (item,) = holders.items(READER, twin_id)
        salt = holders.store(READER).open(item.reference).header.salt
        for member in (THIRD, OUTSIDER):
            with holders.client(member) as other:
                other.linearize()
                assert code_of(partial(other.content.get, twin_id, "price")) is Code.NOT_A_READER
                assert states(other, twin_id) == {AUTHOR: "holds", READER: "holds"}
        keys = [
            path.read_bytes()[-32:]
            for member in (AUTHOR, READER)
            for path in (holders.folder(member) / "content-keys").rglob("*.key")
            if twin_id.encode() in path.read_bytes()
        ]
        assert len(keys) == 2

        author.content.erase(twin_id, "price")
        until(lambda: not holders.items(AUTHOR, twin_id) and not holders.items(READER, twin_id))
        until(lambda: states(author, twin_id) == {AUTHOR: "destroyed", READER: "destroyed"})
        reader.linearize()
        assert code_of(lambda: reader.content.get(twin_id, "price")) is Code.CONTENT_ERASED

    assert marker.encode() in on_the_wire(holders, READER), "the search would not find it"
    for member in MEMBERS:
        disk = on_disk(holders.folder(member))
        assert public.encode() in disk, "the search would not find it"
        assert not any(secret in disk for secret in (marker.encode(), salt, *keys))
    for member in (THIRD, OUTSIDER):
        wire = on_the_wire(holders, member)
        assert public.encode() in wire
        assert marker.encode() not in wire
        assert salt not in wire


def inflated(raw: bytes) -> bytes:
    """Returns some bytes, and whatever in them can be read as a page of a segment."""
    pages = []
    for start in re.finditer(b"\x78[\x01\x5e\x9c\xda]", raw):
        with suppress(zlib.error):
            pages.append(zlib.decompressobj().decompress(raw[start.start() : start.end() + 4096]))
    return b"".join([raw, *pages])


def test_a_private_sample_reaches_only_its_holders_even_if_sent_through_another_node(holders):
    asyncio.run(put_in_force(holders.devnet.layout, 3))
    twin_id, layout = holders.new_twin(), holders.devnet.layout
    first, later, corrected, reason = secrets = [os.urandom(16).hex() for _ in range(4)]
    with connect_sync(f"{THIRD}-1", profile=layout.profile, identity=layout.identity()) as author:
        author.twins.record(twin_id, {"state": [(author.now_us, first)]}, readers=readers(READER))
    with connect_sync(f"{THIRD}-1", profile=layout.profile, identity=layout.identity()) as author:
        author.twins.record(twin_id, {"state": [(time_us := author.now_us, later)]})
        author.twins.correct(twin_id, "state", time_us, corrected, reason=reason)
    wire = inflated(on_the_wire(holders, READER))
    assert all(each.encode() in wire for each in secrets), "the search would not find them"
    for member in (THIRD, OUTSIDER):
        with holders.client(member) as other:
            other.linearize()
            assert code_of(partial(other.twins.samples, twin_id, "state")) is Code.SERIES_IS_PRIVATE
        seen = inflated(on_the_wire(holders, member) + on_disk(holders.folder(member)))
        assert not any(each.encode() in seen for each in secrets)
        assert not [*holders.folder(member).rglob("segments/**/*.item")]


def test_a_member_that_copies_a_commitment_to_its_own_twin_does_not_get_the_bytes(holders):
    twin_id, marker = holders.new_twin(), os.urandom(16).hex()
    with holders.client(AUTHOR) as author, holders.client(OUTSIDER) as thief:
        author.content.set(twin_id, {"price": marker}, readers=readers(READER))
        (original,) = author.content.find(twin_id)
        everyone = sorted(readers(AUTHOR, READER, OUTSIDER))
        put = op.put_content("loot", original.path, original.commitment, everyone)
        thief.submit(op.create_twin("loot"))
        thief.submit(put)
        (copy,) = thief.content.find("loot")
        until(lambda: (OUTSIDER, 0) in holders.served(AUTHOR, "loot"))
        until(lambda: code_of(lambda: thief.content.get("loot", "price")) is Code.CONTENT_LOST)
    assert fetched_by(holders, READER, original.reference) is None
    assert fetched_by(holders, OUTSIDER, original.reference) is Code.NOT_A_READER
    assert fetched_by(holders, OUTSIDER, copy.reference) is Code.CONTENT_UNAVAILABLE
    assert holders.items(OUTSIDER, "loot") == []
    assert marker.encode() not in on_the_wire(holders, OUTSIDER)


def test_a_holder_takes_no_offer_in_the_name_of_another_members_author(holders):
    author = IdentityName(f"{AUTHOR}/admin")
    reference = Reference(TwinId(holders.new_twin()), "reported/price", author, os.urandom(32))
    subjects = tuple(sorted(readers(AUTHOR, READER)))
    staged = Staged(reference, subjects, 0, time.time_ns() // 1000 + DAY_US)
    hello = holders.fetch(OUTSIDER, reference).hello
    offer = OfferContentRequest(hello=hello, content=staged.to_message())
    with (
        grpc.insecure_channel(holders.devnet.layout.node(f"{READER}-1").peer_address) as channel,
        pytest.raises(grpc.RpcError) as caught,
    ):
        next(iter(HolderServiceStub(channel).OfferContent(offer)))
    assert from_rpc(caught.value, "a reader's node").code is Code.ACCESS_DENIED  # type: ignore[arg-type]


@pytest.mark.full
def test_a_later_reader_gets_only_the_newest_version_and_destroys_it_when_removed(holders):
    twin_id = holders.new_twin()
    with holders.client(AUTHOR) as author:
        author.content.set(twin_id, {"price": 1})
        author.content.set(twin_id, {"price": 2})
        author.content.share(twin_id, "price", readers(THIRD))
        (content,) = author.content.find(twin_id)
        until(lambda: states(author, twin_id)[THIRD] == "holds")
        assert [each.reference for each in holders.items(THIRD, twin_id)] == [content.reference]

        author.content.unshare(twin_id, "price", readers(THIRD))
        until(lambda: not holders.items(THIRD, twin_id))
        until(lambda: THIRD in holders.store(AUTHOR).kept_statements(twin_id, content.path))
        assert fetched_by(holders, THIRD, content.reference) is Code.NOT_A_READER
        assert len(holders.items(AUTHOR, twin_id)) == 2


@pytest.mark.full
def test_the_next_holder_continues_where_one_began_to_lie(holders):
    twin_id = holders.new_twin()
    with holders.client(AUTHOR) as author:
        author.content.attach(twin_id, FILE, name="scan", readers=readers(READER))
        with holders.fault(AUTHOR, "lie"), holders.fault(READER, "lie"):
            author.content.share(twin_id, "scan", readers(THIRD))
            until(lambda: _problem(author, twin_id, THIRD) == Code.CONTENT_MISMATCH)
            holders.await_stalled(THIRD, twin_id)
        with holders.fault(AUTHOR, "lie"):
            holders.await_file(THIRD, twin_id)
    assert (THIRD, 2) in holders.served(READER, twin_id)
    assert "a holder sent wrong content" in (holders.folder(THIRD) / "node.log").read_text()


def _problem(ledger: Any, twin_id: str, member: str) -> str:
    (status,) = ledger.content.status(twin_id)
    (holder,) = [each for each in status.holders if each.member == member]
    return holder.statement.problem if holder.statement else ""
