"""A client continues from its newest head, also after a restart, and never goes back."""

import asyncio
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from threading import Thread

import pytest
from grpc import ServicerContext

from tests.support.client import clock
from tests.support.client.fake_node import Refusal, abort
from tests.support.client.looped import looped
from tests.support.client.proving_node import ProvingNode
from tests.support.ledger.refusals import refused
from tests.support.proofs.histories import grown, head, other_since
from tests.support.proofs.world import World
from tests.unit.client.sessions import profile_of, proof
from twinledger.client import Code, connect
from twinledger.client import operations as op
from twinledger.client.connection import session
from twinledger.client.proofs import TrustedHead
from twinledger.client.reading import head_file as head_file_module
from twinledger.client.reading import light_client
from twinledger.client.reading.head_file import HeadFile
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.core.ledger.heads.note import NoteLine, SignedNote, encode_note
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.bundle import Bundle, encode_claim
from twinledger.system.files.user_files import replace_file
from twinledger.v1 import consortium_service_pb2 as pbc
from twinledger.v1 import ledger_service_pb2 as pb
from twinledger.v1 import twin_service_pb2

Serve = Callable[..., ProvingNode]
SIZE = 10


@pytest.fixture(autouse=True)
def _no_head_is_young(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every read asks for the head."""
    monkeypatch.setattr(light_client, "FRESH_SECONDS", 0.0)


@pytest.fixture
def serve() -> Iterator[Serve]:
    """Starts nodes of one consortium that prove what `grown` holds."""
    made: list[ProvingNode] = []

    def start() -> ProvingNode:
        made.append(ProvingNode(grown(), made[0].ledger if made else None))
        return made[-1]

    yield start
    for node in made:
        node.stop()


def heads_of(world: World, size: int, since: int | None) -> Callable[[pb.ProveRequest], object]:
    """Says that the newest head is one of another size or world; `since` None: from genesis."""

    def lie(request: pb.ProveRequest) -> pb.ProveResponse | None:
        if request.under_size:
            return None
        return pb.ProveResponse(bundle=head(world, size, since=since or 0))

    return lie


OLDER = heads_of(grown(), 8, since=None)
OTHER = heads_of(other_since(8, 4), 12, since=SIZE)


@pytest.mark.parametrize(
    ("lie", "code"), [(OLDER, Code.HEAD_ROLLED_BACK), (OTHER, Code.HEAD_CONFLICT)]
)
@looped
async def test_a_client_that_has_seen_a_head_is_not_rolled_back_or_forked(
    serve, lie, code, caplog
) -> None:
    node, honest = serve(), serve()
    async with connect([node.address, honest.address], insecure=True) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1
        node.lie = lie
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1
    assert f"{node.address} refused a request that {honest.address} answered: {code}" in caplog.text


@pytest.mark.parametrize(
    ("lie", "code"), [(OLDER, Code.HEAD_ROLLED_BACK), (OTHER, Code.HEAD_CONFLICT)]
)
@looped
async def test_the_next_process_is_not_rolled_back_or_forked_either(
    serve, tmp_path, lie, code
) -> None:
    node = serve()
    path = profile_of(tmp_path, node)
    async with connect(profile=path) as ledger:
        await ledger.twins.get("tank-1")
    assert TrustedHead.load(f"{path}.head").size == SIZE
    node.lie = lie
    async with connect(profile=path) as ledger:
        with refused(code, node.address):
            await ledger.twins.get("tank-1")
    assert TrustedHead.load(f"{path}.head").size == SIZE


@looped
async def test_a_task_that_asks_for_head_after_head_lets_a_waiting_read_go_first(serve) -> None:
    node, ended = serve(), list[str]()
    async with connect([node.address], insecure=True) as ledger:

        async def fail(name: str, times: int) -> None:
            for _ in range(times):
                with refused(Code.HEAD_ROLLED_BACK):
                    await ledger.twins.get("tank-1")
                ended.append(name)

        await ledger.twins.get("tank-1")
        node.lie = OLDER
        await asyncio.gather(fail("again", 3), fail("once", 1))
    assert ended == ["again", "once", "again", "again"]


@looped
async def test_a_process_without_the_file_would_be_rolled_back(serve, tmp_path) -> None:
    node = serve()
    node.world = other_since(8, 0)
    async with connect(profile=profile_of(tmp_path, node)) as ledger:
        assert (await ledger.head()).height == 7


@looped
async def test_a_node_that_is_behind_is_left_for_one_that_is_not(serve) -> None:
    behind, other = serve(), serve()
    async with connect([behind.address, other.address], insecure=True) as ledger:
        await ledger.twins.get("tank-1")
        behind.world = other_since(8, 0)
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1
    assert len(behind.asked) == 2
    assert len(other.asked) == 1


@looped
async def test_a_node_that_stays_at_an_old_head_is_left_for_one_that_does_not(
    serve, monkeypatch
) -> None:
    """Everything that it answers is proven, as of then."""
    frozen, honest = serve(), serve()
    an_hour_later_us = honest.world.now_us + 3_600_000_000
    honest.world = deepcopy(honest.world)
    honest.world.append(time_us=an_hour_later_us)
    now = clock.put_into(light_client, monkeypatch)
    now.put_forward(an_hour_later_us / 1e6 - now.time())
    monkeypatch.setattr(light_client, "OLD_SECONDS", 60.0)
    async with connect([frozen.address, honest.address], insecure=True) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE
    # Where nobody has a newer one, too few members sign, and the old one serves.
    async with connect([frozen.address], insecure=True, discover=False) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1


@looped
async def test_a_node_cannot_hold_a_client_at_its_head_by_changing_the_times_of_signatures(
    serve, monkeypatch
) -> None:
    frozen, honest = serve(), serve()
    an_hour_later_s = honest.world.now_us // 1_000_000 + 3_600
    honest.world = deepcopy(honest.world)
    honest.world.append(time_us=an_hour_later_s * 1_000_000)

    def redated(request: pb.ProveRequest) -> pb.ProveResponse:
        answer: pb.ProveResponse = frozen.truth(request)
        if answer.bundle:
            bundle = Bundle.decode(answer.bundle)
            note, time_s = SignedNote.parse(bundle.head.certificate), an_hour_later_s.to_bytes(8)
            lines = [replace(each, signature=time_s + each.signature[8:]) for each in note.lines]
            forged = replace(bundle.head, certificate=encode_note(note.text, lines))
            answer.bundle = replace(bundle, head=forged).encode()
        return answer

    now = clock.put_into(light_client, monkeypatch)
    now.put_forward(an_hour_later_s - now.time())
    async with connect([frozen.address, honest.address], insecure=True) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1
        monkeypatch.setattr(light_client, "OLD_SECONDS", 60.0)
        frozen.lie = redated
        assert (await ledger.twins.get("tank-1")).height == SIZE


@looped
async def test_a_head_that_is_dated_far_ahead_is_taken_only_when_nobody_has_a_fresh_one(
    serve, monkeypatch
) -> None:
    frozen, honest = serve(), serve()
    honest.world = deepcopy(honest.world)
    honest.world.append()
    now_s = clock.put_into(light_client, monkeypatch).time()
    dates_s = {SIZE: now_s + 3_600, SIZE + 1: now_s}
    monkeypatch.setattr(light_client, "signed_at_s", lambda note: dates_s[head_of(note).size])
    monkeypatch.setattr(light_client, "OLD_SECONDS", 60.0)
    async with connect([frozen.address, honest.address], insecure=True) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE
    async with connect([frozen.address], insecure=True, discover=False) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1


@looped
async def test_one_node_does_not_hide_that_something_waits_to_be_certified(
    serve, monkeypatch
) -> None:
    """Members read what they vote on above the newest certified head then."""
    hiding, honest = serve(), serve()

    def waits(request: pb.ProveRequest) -> pb.ProveResponse:
        answer: pb.ProveResponse = honest.truth(request)
        answer.uncertified_height = SIZE + 2
        return answer

    honest.lie = waits
    monkeypatch.setattr(light_client, "OLD_SECONDS", 60.0)
    async with connect([hiding.address, honest.address], insecure=True) as ledger:
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1
        assert ledger.uncertified_height == SIZE + 2


@looped
async def test_no_read_uses_a_head_older_than_the_clients_own_write(serve, identity) -> None:
    before, after = serve(), serve()
    before.world = other_since(1, 0)
    addresses = [before.address, after.address]
    async with connect(addresses, insecure=True, identity=identity) as ledger:
        assert (await ledger.head()).height == 0
        assert (await ledger.submit(op.create_twin("pump-8"))).height == 1
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1


@pytest.mark.parametrize("moves", [True, False])
@looped
async def test_a_head_that_the_ledger_left_behind_meanwhile_is_asked_for_anew(
    serve, moves, monkeypatch
) -> None:
    """Its state is kept no more; only where there is no newer head it is gone for good."""
    node = serve()
    node.world = other_since(8, 0)

    def overtaken(request: pb.ProveRequest) -> pb.ProveResponse | None:
        if request.under_size == 8:
            node.world = grown() if moves else node.world
            raise LedgerError(Code.PRUNED, "the oldest height it keeps is 8")
        return None if moves else pb.ProveResponse(bundle=head(node.world, 8, since=8))

    async with connect(node.address, insecure=True) as ledger:
        assert (await ledger.twins.get("tank-1")).height == 7
        monkeypatch.setattr(light_client, "FRESH_SECONDS", 3600.0)
        node.lie = overtaken
        if moves:
            assert (await ledger.twins.get("tank-1")).height == SIZE - 1
        else:
            with refused(Code.PRUNED):
                await ledger.twins.get("tank-1")


@pytest.mark.parametrize(
    ("size", "code"), [(8, Code.PROOF_INCLUSION), (SIZE, Code.HEAD_ROLLED_BACK)]
)
@looped
async def test_an_old_answer_is_never_taken_for_a_fresh_one(serve, size, code) -> None:
    """Replayed as it was proven then, and proven anew under the newest head."""
    node = serve()
    old = encode_claim(grown().builder(size).twin_claim(TwinId("tank-1"), 7))

    def replayed(request: pb.ProveRequest) -> pb.ProveResponse:
        answer: pb.ProveResponse = node.truth(request)
        if request.HasField("twin"):
            answer.claim = old
        return answer

    async with connect(node.address, insecure=True) as ledger:
        node.lie = replayed
        with refused(code):
            await ledger.twins.get("tank-1")


@looped
async def test_a_client_asks_from_the_head_that_the_last_process_saved(serve, tmp_path) -> None:
    node = serve()
    path = profile_of(tmp_path, node)
    HeadFile.beside(path).save(*proof(6))
    async with connect(profile=path) as ledger:
        await ledger.twins.get("tank-1")
    assert node.asked[0].trusted_size == 6
    assert TrustedHead.load(f"{path}.head").size == SIZE


@looped
async def test_a_head_that_could_not_be_saved_is_saved_later(serve, tmp_path, monkeypatch) -> None:
    path = profile_of(tmp_path, serve())
    async with connect(profile=path) as ledger:
        with monkeypatch.context() as full:
            full.setattr(head_file_module, "replace_file", _disk_full)
            with refused(Code.CONFIG_INVALID, "No space left"):
                await ledger.twins.get("tank-1")
        assert (await ledger.twins.get("tank-1")).height == SIZE - 1
    assert TrustedHead.load(f"{path}.head").size == SIZE


@looped
async def test_a_failure_to_save_the_head_at_exit_hides_no_result(
    serve, tmp_path, monkeypatch, caplog
) -> None:
    monkeypatch.setattr(head_file_module, "replace_file", _disk_full)
    async with connect(profile=profile_of(tmp_path, serve())) as ledger:
        with refused(Code.CONFIG_INVALID, "No space left"):
            await ledger.twins.get("tank-1")
    assert "cannot save the newest head" in caplog.text


def _disk_full(*_: object) -> None:
    raise OSError(28, "No space left on device")


def test_the_file_keeps_the_newer_head_whichever_process_writes_last(tmp_path: Path) -> None:
    file = HeadFile(tmp_path / "profile.head")
    assert file.load(grown().genesis.chain_id) is None
    for size, kept in ((4, 4), (9, 9), (7, 9), (9, 9), (SIZE, SIZE)):
        file.save(*proof(size))
        loaded = file.load(grown().genesis.chain_id)
        assert loaded is not None
        assert loaded.size == kept


@pytest.mark.slow
def test_of_two_concurrent_writers_the_newer_head_is_kept(tmp_path: Path, monkeypatch) -> None:
    """The older one has compared with what is there, and not written yet, when the newer comes."""
    file = HeadFile(tmp_path / "profile.head")
    newer = Thread(target=file.save, args=proof(9))

    def meanwhile(path: Path, raw: bytes) -> None:
        if newer.ident is None:
            newer.start()
            newer.join(0.5)  # it is done by then, unless it has to wait
        replace_file(path, raw)

    monkeypatch.setattr(head_file_module, "replace_file", meanwhile)
    file.save(*proof(4))
    newer.join()
    loaded = file.load(grown().genesis.chain_id)
    assert loaded is not None
    assert loaded.size == 9


def test_a_write_that_is_cut_short_leaves_the_old_file_whole(tmp_path, monkeypatch) -> None:
    file = HeadFile(tmp_path / "profile.head")
    file.save(*proof(4))
    before = file.path.read_bytes()
    with monkeypatch.context() as broken:
        broken.setattr("twinledger.system.files.durable.os.fsync", _disk_full)
        with refused(Code.CONFIG_INVALID, "No space left"):
            file.save(*proof(9))
    assert file.path.read_bytes() == before
    assert list(tmp_path.iterdir()) == [file.path]


def test_a_file_that_is_damaged_or_of_another_chain_is_refused_and_not_overwritten(tmp_path):
    file, chain_id = HeadFile(tmp_path / "profile.head"), grown().genesis.chain_id
    raw, standing = proof(9)
    with refused(Code.WRONG_CHAIN):
        file.save(raw, standing)
        file.load(bytes(32))
    for damaged in (b"", raw[:-1], raw[:400] + bytes([raw[400] ^ 1]) + raw[401:]):
        file.path.write_bytes(damaged)
        with refused(Code.CONFIG_INVALID, str(file.path)):
            file.load(chain_id)
        with refused(Code.CONFIG_INVALID):
            file.save(raw, standing)
        assert file.path.read_bytes() == damaged


@looped
async def test_a_watch_does_not_begin_at_a_height_that_one_node_made_up(serve, monkeypatch) -> None:
    def watch(_: object, request: twin_service_pb2.WatchRequest, context: ServicerContext) -> None:
        abort(context, Refusal("ACCESS_DENIED", detail=f"from {request.after.height}"))

    monkeypatch.setattr(ProvingNode, "Watch", watch)
    monkeypatch.setattr(session, "_CATCH_UP_SECONDS", 0.05)
    liar, honest = serve(), serve()
    async with connect([liar.address, honest.address], insecure=True) as ledger:
        ledger._session.seen.claim(2**60, ledger._session.nodes.current.endpoint)
        with refused(Code.ACCESS_DENIED, f"from {SIZE - 1}"):
            await anext(ledger.watch("tank-1"))


@looped
async def test_a_list_of_identities_does_not_go_on_for_ever(serve, monkeypatch) -> None:
    def empty(_: object, request: pbc.ListIdentitiesRequest, __: object) -> object:
        return pbc.ListIdentitiesResponse(next_after_identity=f"{request.after_identity}a")

    monkeypatch.setattr(ProvingNode, "ListIdentities", empty)
    async with connect(serve().address, insecure=True) as ledger:
        with refused(Code.ANSWER_UNPROVEN, "the page ends at a"):
            await anext(ledger.identities.list())


@pytest.mark.parametrize("stamps", [(100, 900), (100, 100, 900), (100, 100, 900, 900)])
def test_no_half_of_the_signers_makes_an_old_head_look_new(stamps: tuple[int, ...]) -> None:
    """Of three members two sign: the node that shows the head, and one other."""
    lines = [NoteLine("a/a-1", bytes(4), at.to_bytes(8, "big") + bytes(64)) for at in stamps]
    assert light_client.signed_at_s(SignedNote(b"a head\n", tuple(lines)).encode()) == 100
