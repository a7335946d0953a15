"""The SDK's private values and files at a real node, behind a proxy that can break its answers."""

import os
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from google.protobuf.message import Message

from tests.support.client.fake_node import Refusal
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import LyingNode, honest, nothing, trusting
from tests.support.nodes.rpcs import CLIENT_FILES, methods_of
from tests.support.nodes.single_node import SingleNode
from tests.support.twins.build import model, prop
from twinledger.client import (
    Code,
    HolderState,
    Identity,
    Ledger,
    LedgerWarning,
    Permission,
    Phase,
    Progress,
    Role,
    connect,
    connect_sync,
    operations,
)
from twinledger.client.content.staging import Seed
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header
from twinledger.v1.content_service_pb2 import GetContentStatusRequest, ReadContentRequest

DATA = os.urandom(2 * CHUNK_BYTES + 5)


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LyingNode]:
    with (
        SingleNode(tmp_path_factory.mktemp("sdk")) as node,
        LyingNode(node, methods_of(CLIENT_FILES)) as proxy,
    ):
        yield proxy


def admin_of(proxy: LyingNode) -> Identity:
    return Identity(proxy.node.admin.identity, proxy.node.key)


@asynccontextmanager
async def connected(proxy: LyingNode, identity: Identity | None = None) -> AsyncIterator[Ledger]:
    try:
        async with connect(
            profile=trusting(proxy), identity=identity or admin_of(proxy), discover=False
        ) as ledger:
            yield ledger
    finally:
        proxy.lie, proxy.refuse = honest, nothing


@looped
async def test_a_private_value_reads_like_any_other_until_it_is_erased(proxy: LyingNode):
    async with connected(proxy) as ledger:
        first = await ledger.twins.create("pump-1", set={"price": 1}, readers=[])
        await ledger.twins.update("pump-1", set={"price": 2}, desired={"rate": None}, readers=[])
        (twin,) = [each async for each in ledger.twins.list(prefix="pump-1")]
        assert (twin.reported, twin.desired, twin.properties) == ({"price": 2}, {"rate": None}, ())
        assert (await ledger.twins.get("pump-1", at=first.height)).reported == {"price": 1}
        async with aclosing(ledger.watch("pump-1", after=first.cursor)) as updates:
            assert (await anext(updates)).changes[0].value == 2

        await ledger.content.erase("pump-1", "price")
        (status,) = await ledger.content.wait("pump-1", "price")
        assert [each.state for each in status.holders] == [HolderState.DESTROYED]
        with refused(Code.CONTENT_ERASED):
            await ledger.content.get("pump-1", "price")
        await ledger.content.set("pump-1", {"price": 3})
        puts = [each.opened async for each in ledger.twins.history("pump-1") if each.opened]
        outcomes = [each.error.code if each.error else each.value for each in puts]
        assert outcomes == [Code.CONTENT_ERASED, Code.CONTENT_ERASED, None, 3]


@looped
async def test_an_erasure_names_what_stays_and_goes_on_if_warnings_are_errors(proxy: LyingNode):
    async with connected(proxy) as ledger:
        await ledger.twins.create("ward-1", set={"vitals/ward": 7})
        await ledger.content.set("ward-1", {"vitals/pulse": 72})
        with patch("warnings.showwarning") as show:
            await ledger.content.erase("ward-1", "vitals")
        assert show.call_args.args[0].finding.code == "STILL_STORED"


@looped
async def test_a_reader_that_the_policy_keeps_out_is_named_until_it_has_a_grant(
    proxy: LyingNode, monkeypatch
):
    monkeypatch.setattr("twinledger.client.plans.consequences.readers._SECONDS_MAX", 120)  # if busy
    reader = "member:utility:device"
    rule = operations.rule(reader, [Permission.READ], path="reported/pulse")
    grant = operations.put_rule("ward-2", rule)
    async with connected(proxy) as ledger:
        await ledger.twins.create("ward-2", set={"pulse": 72}, readers=[])
        await ledger.access.revoke("ward-2", reader, [Permission.READ])
        with patch("warnings.showwarning") as show:
            await ledger.content.share("ward-2", "pulse", [reader])
        fields = {"twin": "ward-2", "path": "reported/pulse", "reader": "member:utility:device"}
        assert show.call_args.args[0].finding.fields == fields
        (put,) = await ledger.content.stage("ward-2", {"pulse": 73}, dry_run=True)
        assert [each.code for each in (await ledger.plan(put)).findings] == ["READER_LEFT_OUT"]
        assert not (await ledger.plan(grant, put)).findings
        await ledger.submit(grant)
        assert not (await ledger.plan(put)).findings
        monkeypatch.setattr("twinledger.client.plans.consequences.readers._SECONDS_MAX", 0)
        (note,) = (await ledger.plan(put)).findings
        assert (note.code, note.weight) == ("READER_LEFT_OUT", "note")


@looped
async def test_a_plain_write_of_a_value_known_to_be_private_is_never_sent(proxy: LyingNode):
    calls: list[str] = []
    async with connected(proxy) as writer, connected(proxy) as reader:
        await writer.twins.create("pump-2", set={"cost/net": 1}, readers=[])
        await reader.linearize()
        await reader.twins.get("pump-2")
        proxy.refuse = lambda method, _: calls.append(method)
        for ledger in (writer, reader):
            for path in ("cost", "cost/net", "cost/net/euro"):
                with refused(Code.PROPERTY_IS_PRIVATE):
                    await ledger.twins.update("pump-2", set={path: 2})
        assert not [each for each in calls if "Submit" in each]
        await writer.twins.update(
            "pump-2", set={"cost/network": 2}, desired={"cost": 1}, public=True
        )


@looped
async def test_a_device_writes_what_it_reads_only_once_it_is_named(proxy: LyingNode):
    device, own = Identity.generate("utility/meter"), ["member:utility:admin"]
    async with connected(proxy) as ledger:
        await ledger.identities.admit(device.name, device.public_key, Role.DEVICE)
        await ledger.twins.create("pump-3", set={"price": 1}, readers=own)
        rights = [Permission.READ, Permission.WRITE]
        await ledger.access.grant("pump-3", "identity:utility/meter", rights)
        async with connected(proxy, device) as meter:
            await meter.linearize()
            twin = await meter.twins.get("pump-3")
            assert (twin.reported, twin.contents[0].readers) == ({}, tuple(own))
            with refused(Code.NOT_A_READER):
                await meter.content.get("pump-3", "price")
            await ledger.content.share("pump-3", "price", ["identity:utility/meter"])
            await meter.content.set("pump-3", {"price": 2})
            assert await meter.content.get("pump-3", "price") == 2


@looped
async def test_the_holders_of_a_path_are_hidden_from_one_who_may_not_read_it(proxy: LyingNode):
    device = Identity.generate("utility/probe")
    async with connected(proxy) as ledger:
        await ledger.identities.admit(device.name, device.public_key, Role.DEVICE)
        await ledger.twins.create("pump-30", set={"price": 1}, readers=[])
        await ledger.access.revoke(
            "pump-30", "identity:utility/probe", [Permission.READ], path="reported/price"
        )
    request = GetContentStatusRequest(twin_id="pump-30", path="reported/price")
    async with connected(proxy, device) as probe:
        with refused(Code.ACCESS_DENIED):  # the SDK itself would not ask
            await probe._session.read(
                lambda node, seconds: node.content.GetContentStatus(request, timeout=seconds)
            )


@looped
async def test_a_value_that_does_not_fit_the_model_is_marked(proxy: LyingNode):
    async with connected(proxy) as ledger:
        pump = model("dtmi:utility:Pump;1", prop("price", "double"))
        await ledger.submit(operations.register_model(pump))
        with pytest.warns(LedgerWarning, match="price must be a double"):
            await ledger.twins.create("pump-4", model=pump.id, set={"price": "high"}, readers=[])
        twin = await ledger.twins.get("pump-4")
        assert (twin.reported, twin.opened[0].value) == ({}, "high")
        assert twin.opened[0].mismatch


@looped
async def test_a_broken_upload_continues_where_it_stopped(proxy: LyingNode):
    sent: list[int] = []
    breaks = [1]

    def note(progress: Progress) -> None:
        sent.extend([progress.done] * (progress.phase is Phase.SENDING))

    def breaking(method: str, answer: Any) -> Message:
        if method.endswith("StageContent") and answer.holders and breaks:
            breaks.clear()
            raise ConnectionError
        return honest(method, answer)

    async with connected(proxy) as ledger:
        await ledger.twins.create("pump-5")
        proxy.lie = breaking
        await ledger.content.attach("pump-5", DATA, name="a.png", progress=note)
        assert (breaks, sent) == ([], [CHUNK_BYTES, 2 * CHUNK_BYTES, len(DATA)])
        (file,) = await ledger.content.files("pump-5")
        assert (file.path, file.size, file.media_type) == ("file/a.png", len(DATA), "image/png")


@looped
async def test_a_later_client_continues_an_upload_and_keeps_no_salt(proxy: LyingNode, tmp_path):
    phases: list[Phase] = []
    options = {"name": "a", "resume_folder": tmp_path}

    async with connected(proxy) as ledger:
        await ledger.twins.create("pump-9")
        stopped = patch.object(Seed, "destroy", side_effect=InterruptedError)
        with stopped, pytest.raises(InterruptedError):
            await ledger.content.attach("pump-9", DATA, **options)
    async with connected(proxy) as ledger:
        await ledger.content.attach(
            "pump-9", DATA, progress=lambda each: phases.append(each.phase), **options
        )
        assert (set(phases), [*tmp_path.iterdir()]) == ({Phase.HASHING}, [])
        await ledger.content.attach("pump-9", DATA, **options)  # no CONTENT_REPEATED


def test_a_salt_repeats_only_for_the_same_bytes_and_readers(tmp_path: Path):
    def salt(raw: bytes, *readers: str) -> bytes:
        return Seed(tmp_path, *readers).salted(Header.describe([raw])).salt

    first = salt(b"a", "member:maker")
    assert first == salt(b"a", "member:maker")
    assert first not in (salt(b"b", "member:maker"), salt(b"a", "member:rival"))
    Seed(tmp_path, "member:maker").destroy()
    assert first != salt(b"a", "member:maker")


@looped
async def test_a_fetch_leaves_no_wrong_file_and_continues(proxy: LyingNode, tmp_path: Path):
    target, partial, starts = tmp_path / "copy", tmp_path / "copy.part", list[int]()
    target.write_bytes(b"old")

    def altering(method: str, answer: Any) -> Message:
        if method.endswith("ReadContent") and len(answer.chunk) == 5:
            answer.chunk = b"wrong"
        return honest(method, answer)

    def busy_once(method: str, request: bytes) -> Refusal | None:
        if not method.endswith("ReadContent"):
            return None
        starts.append(ReadContentRequest.FromString(request).first_chunk)
        return Refusal("OVERLOADED") if len(starts) == 1 else None

    async with connected(proxy) as ledger:
        await ledger.twins.create("pump-6")
        await ledger.content.attach("pump-6", DATA, name="a")
        proxy.lie = altering
        with refused(Code.CONTENT_MISMATCH, "utility-1"):
            await ledger.content.fetch("pump-6", "a", target)
        assert (target.read_bytes(), partial.read_bytes()) == (b"old", DATA[:-5])

        partial.chmod(0o666)  # as if another user had put it there
        with refused(Code.BAD_REQUEST, "others can read"):
            await ledger.content.fetch("pump-6", "a", target)
        partial.chmod(0o600)
        partial.write_bytes(DATA[:CHUNK_BYTES] + bytes(3 * CHUNK_BYTES))
        proxy.lie, proxy.refuse = honest, busy_once
        await ledger.content.fetch("pump-6", "a", target)
        assert (starts, target.read_bytes(), partial.exists()) == ([1, 1], DATA, False)


@looped
async def test_a_file_that_changes_or_is_missing_is_not_attached(proxy: LyingNode, tmp_path: Path):
    source = tmp_path / "a"

    def overwrite(progress: Progress) -> None:
        if progress == Progress(Phase.HASHING, len(DATA), len(DATA)):
            source.write_bytes(DATA[::-1])

    async with connected(proxy) as ledger:
        await ledger.twins.create("pump-7")
        with refused(Code.BAD_REQUEST, "cannot read"):
            await ledger.content.attach("pump-7", source)
        source.write_bytes(DATA)
        with refused(Code.CONTENT_MISMATCH, "changed while it was read"):
            await ledger.content.attach("pump-7", source, progress=overwrite)
        assert await ledger.content.find("pump-7") == []


def test_the_blocking_client_reads_empty_and_older_files(proxy: LyingNode, tmp_path: Path):
    with connect_sync(profile=trusting(proxy), identity=admin_of(proxy), discover=False) as ledger:
        ledger.twins.create("pump-8")
        number = ledger.content.attach("pump-8", b"first", name="a").events[0].version
        ledger.content.attach("pump-8", b"", name="a")
        ledger.content.fetch("pump-8", "a", tmp_path / "a")
        assert (tmp_path / "a").read_bytes() == b""
        assert [*ledger.content.stream("pump-8", "a", number=number)] == [b"first"]
        with refused(Code.CONTENT_NOT_FOUND):
            ledger.content.fetch("pump-8", "a", tmp_path / "a", number=1)


@looped
async def test_a_members_paths_are_listed_across_pages_without_the_erased_ones(
    proxy: LyingNode, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("twinledger.server.services.content_service.MAX_PAGE", 1)
    async with connected(proxy) as ledger:
        await ledger.twins.create("held-1", set={"a": 1, "b": 2, "c": 3}, readers=[])
        await ledger.content.erase("held-1", "b")
        held = [each async for each in ledger.content.held_by("utility")]
        assert [(each.path, each.other_holders) for each in held if each.twin_id == "held-1"] == [
            ("reported/a", ()),
            ("reported/c", ()),
        ]
        assert [each async for each in ledger.content.held_by("util")] == []
