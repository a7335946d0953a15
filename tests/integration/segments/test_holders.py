"""Nodes as holders of segments and seals. All tests share a ledger, where `port` reads none."""

import shutil
from contextlib import closing, contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.integration.segments.holding import Ward
from tests.support.cli.user import User, until
from twinledger.client import HolderState, Role, operations, proofs
from twinledger.client.private_series import transport
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.erasures import decode_erasure, encode_erasure, verify_erasure
from twinledger.core.segments.files import SegmentFile, pack
from twinledger.core.segments.leaves import Omission
from twinledger.core.twins.private.keys import split_key
from twinledger.server.clock import Clock
from twinledger.server.segments import entries as entries_module
from twinledger.server.segments.lone_clock import LoneClock
from twinledger.server.segments.mirrors import Mirrors, MirrorWord
from twinledger.system.warning import redirected
from twinledger.testing import TestLedger
from twinledger.v1.content_pb2 import HolderStatement


@pytest.fixture(scope="module")
def ledger():
    with TestLedger(["clinic", "insurer", "port"], protocol=3) as started:
        yield started


@pytest.fixture
def ward(ledger):
    return Ward(ledger)


@contextmanager
def refused(code):
    with pytest.raises(LedgerError) as raised:
        yield
    assert raised.value.code is code


def unshare(ward, twin=1):
    ward.client.submit(operations.unshare_series(ward.twins[twin], ["pulse"], ["member:insurer"]))


def test_two_holders_have_a_staged_file_and_a_member_without_readers_has_nothing(ward):
    operation, raw = ward.segment(10)
    ward.stage(operation, raw)
    assert ward.values("clinic") == ward.values("insurer") == [10, 11, 12]
    ward.client.submit(operation)
    ward.write(20, copies=1)
    ward.until_it_has("insurer", [10, 11, 12, 20, 21, 22])
    assert ward.read(ward.entries("insurer")[0], "insurer") == raw
    with refused(Code.NOT_A_READER):
        ward.read(ward.entries()[0], "port")
    assert not ward.node("port").held.store.folder.exists()
    assert ward.node("port").status() is None


def test_a_node_stores_no_file_that_it_should_refuse(ward, monkeypatch):
    operation, raw = ward.segment(10)
    with refused(Code.CONTENT_MISMATCH):
        ward.stage(operation, raw + b"x")
    with refused(Code.ACCESS_DENIED):
        ward.stage(operation, raw, "port")
    with refused(Code.NOT_A_READER):
        ward.stage(operation, raw, readers=["member:port"])
    with monkeypatch.context() as patch, refused(Code.CONTENT_QUOTA):
        patch.setattr(ward.node("insurer").held.store, "quota_bytes", 0)
        ward.stage(operation, raw, readers=["member:insurer"])
    unshare(ward)
    with refused(Code.COLLECTION_CHANGED):
        ward.stage(operation, raw)
    assert ward.values("clinic") == ward.values("insurer") == ward.values("port") == []


def test_writing_opens_no_page_and_lists_no_day_even_after_an_erasure(ward, monkeypatch):
    ward.client.submit(operations.erase_series(ward.twins[1], ["pulse"]))
    del ward.slots[1]
    ward.write(10)
    calls = []
    for node in map(ward.node, ("clinic", "insurer")):
        until(lambda it=node: it.policy.erased[ward.day.collection].up_to, "it has erased")
        monkeypatch.setattr(node.held.store, "names", lambda day: calls.append(day) or set())
    monkeypatch.setattr(SegmentFile, "page", lambda *_: calls.append(ward.day))
    ward.write(20)
    ward.read(ward.entries()[1], "insurer")
    assert ward.day not in calls


@pytest.mark.parametrize("source", ["clinic", "insurer", "port"])
def test_damaged_entries_come_back_from_a_holder_or_from_any_nodes_blocks(
    ward, monkeypatch, source
):
    for first in (10, 20, 30):
        ward.write(first)
    expected, node = ward.entries(), ward.node("insurer")
    ward.review("insurer")
    with node.held.store.locked(ward.day) as folder:
        raw = (folder / "entries").read_bytes()
        (folder / "entries").write_bytes(raw[:300] + bytes(9) + raw[309:-5])
    page = type(node.exchange)._page

    async def only_from_source(self, member, request):
        return await page(self, member, request) if member == source else None

    monkeypatch.setattr(type(node.exchange), "_page", only_from_source)
    monkeypatch.setattr(entries_module, "search_blocks", lambda *_: ([], 0))
    node._lacks(ward.day, None)
    until(lambda: (folder / "entries").read_bytes() == raw, "the entries are back")
    assert ward.entries("insurer") == expected
    assert not node.held.lists.extend(ward.day, ward.record, [expected[0].encode()])


def test_a_long_day_is_extended_and_read_at_its_end_without_reading_the_rest(ward, monkeypatch):
    operation, node = ward.stage(*ward.segment(10)), ward.node("clinic")
    for _ in range(10):
        ward.client.submit(*[operation] * 8)
    assert [each.number for each in ward.entries()] == list(range(1, 81))
    until(lambda: not node.policy.lacking(ward.day.collection), "all are taken")
    earlier, numbers, rows = ward.record, [], entries_module.newest_first

    def counted(folder):
        for row in rows(folder):
            if folder == node.held.store._folders(ward.day)[0]:
                numbers.append(row.number)
            yield row

    monkeypatch.setattr(entries_module, "newest_first", counted)
    ward.write(20)
    ward.read(ward.entries()[-1])
    assert min(numbers) == 80
    assert len(node.held.lists.between(ward.day, earlier, 0, 99)) == 80


def test_no_block_is_pruned_while_its_entries_cannot_be_stored(ward):
    operation, node = ward.stage(*ward.segment(10)), ward.node("clinic")
    with node.held.store.locked(ward.day) as folder:
        (folder / "entries").mkdir()
    height = ward.client.submit(operation).height
    with refused(Code.CONTENT_UNAVAILABLE):
        ward.review("clinic")
    assert node.policy.oldest_needed() <= height
    (folder / "entries").rmdir()
    until(lambda: node.policy.oldest_needed() > height, "pruning may go on")


def test_a_seal_that_is_slow_to_erase_from_travels_in_short_chunks(ward, monkeypatch):
    monkeypatch.setattr("twinledger.server.segments.copies._GATHERING_S", 0)
    ward.write(10)
    unshare(ward)
    ward.seal(30, copies=1)
    ward.until_it_has("insurer", [10, 12, 30, 32])
    (seal,) = [each for each in ward.copies("clinic") if each.label.id.is_seal]
    assert len([*ward.node("clinic").exchange.copies.chunks_for(seal, "insurer")]) == 2


def test_a_lost_binding_leaves_committed_and_staged_files_and_is_not_sent_again(ward):
    ward.write(10)
    ward.stage(*ward.segment(20))
    unshare(ward)
    ward.until_it_has("insurer", [10, 12, 20, 22])
    assert ward.values("clinic") == [10, 11, 12, 20, 21, 22]
    for copy in ward.copies("clinic"):
        sent = b"".join(ward.node("clinic").exchange.copies.chunks_for(copy, "insurer"))
        assert SegmentFile.of(sent, copy.label.id.root).page(0).leaves[1].blank
        with refused(Code.NOT_A_READER):
            next(ward.node("clinic").exchange.copies.chunks_for(copy, "port"))
    ward.seal(30)
    ward.client.submit(operations.erase_series(ward.twins[0], ["pulse"]))
    ward.until_it_has("insurer", [12, 22, 32])
    ward.until_it_has("clinic", [11, 12, 21, 22, 31, 32])


def test_a_copy_that_a_crash_left_beside_its_replacement_is_destroyed(ward, tmp_path):
    ward.write(10)
    ward.review("insurer")
    node = ward.node("insurer")
    folders = node.held.store._folders(ward.day)
    saved = [shutil.copytree(each, tmp_path / str(at)) for at, each in enumerate(folders)]
    unshare(ward)
    until(lambda: node.policy.erased[ward.day.collection].up_to, "it has erased")
    for source, target in zip(saved, folders, strict=True):
        shutil.copytree(source, target, dirs_exist_ok=True)
    assert 11 in ward.values("insurer")
    node.exchange.copies.erase(ward.day)
    assert ward.values("insurer") == [10, 12]


def test_a_poorer_copy_is_better_than_none_and_never_replaces_one_with_more(ward):
    ward.write(10)
    node, [entry], [copy] = ward.node("clinic"), ward.entries(), ward.copies("clinic")
    original = SegmentFile.of(ward.read(entry), entry.root)
    unshare(ward)
    ward.until_it_has("insurer", [10, 12])
    node.held.store.destroy(ward.day, copy.label.id.name, copy)
    ward.review("clinic")
    assert (ward.values("clinic"), node.policy.days.missing[ward.day]) == ([10, 12], 1)
    for slots, values in [
        (ward.slots[:1], [10, 12]),
        ([], [10, 11, 12]),
        (ward.slots, [10, 11, 12]),
    ]:
        with closing(node.held.store.draft(None)) as draft:
            draft.write(b"".join(original.without(slots)))
            node.exchange.copies.accept(draft.finish(copy.label))
        assert ward.values("clinic") == values


def test_a_copy_is_whole_once_all_that_it_lacks_is_erased(ward):
    ward.write(10)
    node, [copy] = ward.node("clinic"), ward.copies("clinic")
    unshare(ward)
    ward.until_it_has("insurer", [10, 12])
    node.held.store.destroy(ward.day, copy.label.id.name, copy)
    assert not ward.review("clinic")
    assert not ward.review("clinic")
    ward.client.submit(operations.erase_series(ward.twins[1], ["pulse"]))
    assert ward.review("clinic")


def test_the_scrub_has_a_damaged_file_fetched_again(ward):
    ward.write(10)
    node, [copy] = ward.node("clinic"), ward.copies("clinic")
    copy.path.write_bytes(bytes(copy.path.stat().st_size))
    ward.run(node.policy.replicator.scrub())
    until(lambda: not node.held.damaged, "it is mended")
    assert ward.values("clinic") == [10, 11, 12]


def test_a_seal_replaces_its_segments_only_on_the_word_of_a_named_mirror(ward, monkeypatch):
    ward.ledger.admit("insurer/archive", Role.AUDITOR)
    for first in (10, 20):
        ward.write(first)
    second, node = ward.entries()[1], ward.node("insurer")
    ward.seal(50, [Omission.of_node(second, Code.CONTENT_UNAVAILABLE, second.root)])
    ward.write(30)
    ward.review("clinic")
    assert 10 in ward.values("clinic")
    assert ward.run(ward.transport("insurer").used_seal(*ward.day, ward.record)) is None
    ward.answer("insurer/archive")
    remaining = [20, 21, 22, 30, 31, 32, 50, 51, 52]
    ward.until_it_has("clinic", remaining)
    ward.review("insurer")
    assert 10 in ward.values("insurer")
    assert "content.mirrors" in " ".join(node.warnings())
    monkeypatch.setattr(node.held, "mirrors", {"insurer/archive"})
    ward.review("insurer")
    assert ward.values("insurer") == remaining
    ward.ledger.admit("clinic/mirror", Role.AUDITOR)
    ward.seal(60, name="clinic/mirror", copies=1)
    ward.answer()
    ward.until_it_has("clinic", [60, 61, 62])
    ward.until_it_has("insurer", [60, 61, 62])
    assert len(ward.entries("insurer")) == 3


def test_an_erasure_is_confirmed_once_the_mirrors_have_and_is_then_proven_offline(ward):
    twin, content = ward.twins[1], ward.client.content
    ward.write(10)
    content.set(twin, {"name": "Ada"}, readers=["member:insurer"])
    for mirror in ("kept", "gone"):
        ward.read(ward.entries()[0], "insurer", mirror)
    with refused(Code.ERASURE_UNCONFIRMED):
        content.prove_erasure(twin, "name")
    content.erase(twin, "name")
    unshare(ward)
    ward.until_it_has("insurer", [10, 12])
    time_us = ward.run(ward.transport("insurer").confirm("kept"))
    ward.run(ward.transport("insurer").confirm("kept", ward.ledger._nodes.height, time_us))
    status = ward.client.content.holders(twin, "pulse")[0]
    early = status.holders[1]
    assert (early.state, early.statement.late_mirrors) == (HolderState.ASKED, 1)
    warned = " ".join(ward.node("insurer").warnings())
    User().follow(Step.RETIRE_MIRROR, warned, profile=ward.ledger.profile_file("insurer"))
    assert all(each.settled for each in content.holders(twin, wait=True))
    proof, chain_id = content.prove_erasure(twin), ward.client.chain_id
    text = " ".join(verify_erasure(proof.raw, chain_id).overview)
    assert "also in its 1 mirror" in text
    assert "STILL HELD" in text
    assert f"(block {proof.proven.claim.header.height}) has confirmed" in text
    bundles, signed = decode_erasure(proof.raw)
    about = "insurer", status.collection
    forged = HolderStatement(body=signed[about].body, signature=early.signed.signature)
    for change in (
        {about: early.signed},
        {about: forged},
        {about: signed["clinic", status.collection]},
        {("insurer", "reported/name"): HolderStatement()},
    ):
        with refused(Code.ERASURE_UNCONFIRMED):
            verify_erasure(encode_erasure(bundles, signed | change), chain_id)
    kept = ward.run(ward.node("clinic").statements._kept_claim(status.collection, "insurer"))
    assert kept.up_to


def test_a_writer_with_old_readers_offers_nothing_to_a_former_one(ward, monkeypatch):
    segment, asked = ward.segment(10), []

    async def upload(node, *_):
        asked.append(node.endpoint.node_id)
        raise LedgerError(Code.CONTENT_DISK_FULL, "")

    unshare(ward)
    monkeypatch.setattr(transport, "_upload", upload)
    with refused(Code.COLLECTION_CHANGED):
        ward.stage(*segment)
    assert asked == ["clinic-1"]


def test_a_leaf_of_a_closed_binding_reaches_and_stays_with_nobody_who_lost_it(ward):
    unshare(ward)
    ward.write(10)
    assert ward.values("insurer") == [10, 12]
    ward.client.submit(operations.erase_series(ward.twins[1], ["pulse"]))
    ward.write(20)
    ward.until_it_has("clinic", [10, 12, 20, 22])


def test_a_withheld_segment_does_not_put_the_owners_seal_in_the_place_of_the_others(ward):
    ward.write(10)
    ward.client.submit(ward.segment(20)[0])
    ward.seal(50)
    ward.review("insurer")
    assert ward.run(ward.transport("insurer").used_seal(*ward.day, ward.record)) is None
    reader, start = ward.ledger.client("insurer"), ward.day.day * DAY_US
    reader.linearize()
    with redirected(lambda _: None):
        samples = reader.twins.samples(ward.twins[0], "pulse", partial=True)
        proof = reader.prove(proofs.private_series(ward.twins[0], "pulse", start, start + DAY_US))
    assert (samples.values, len(samples.gaps), proof.series.seals) == ([10], 1, ())


def test_an_erasure_destroys_a_damaged_file_and_the_rest_is_fetched_again(ward):
    ward.write(10)
    ward.review("insurer")
    node, [copy] = ward.node("insurer"), ward.copies("insurer")
    copy.path.write_bytes(copy.path.read_bytes()[:-1])
    unshare(ward)
    until(lambda: node.policy.erased[ward.day.collection].up_to, "it has erased")
    ward.until_it_has("insurer", [10, 12])


def test_the_files_of_a_collection_that_the_ledger_lacks_are_destroyed(ward):
    ward.write(10)
    node, cut_out = ward.node("clinic"), ward.day._replace(collection="0" * 32)
    store = node.held.store
    with store.locked(ward.day):
        for source, target in zip(store._folders(ward.day), store._folders(cut_out), strict=True):
            shutil.copytree(source, target)
    ward.run(node.policy.sweep())
    assert (store.names(cut_out), ward.values("clinic")) == (set(), [10, 11, 12])


def test_segments_stay_until_their_seal_is_certified(ward, monkeypatch):
    ward.write(10)
    node = ward.node("clinic")
    notifier = node.held.holdings.notifier
    with monkeypatch.context() as patch:
        behind = SimpleNamespace(certified_height=ward.ledger._nodes.height)
        patch.setattr(node.held, "holdings", replace(node.held.holdings, notifier=behind))
        ward.seal(50)
        ward.answer()
        ward.run(notifier.reached(ward.ledger._nodes.height))
        assert not ward.run(node.policy.repair("test", ward.day))
        assert 10 in ward.values("clinic")
    ward.review("clinic")
    assert ward.values("clinic") == [50, 51, 52]


def test_of_the_files_that_a_recovery_cut_off_only_a_seal_of_lost_segments_stays(ward, monkeypatch):
    ward.write(10)
    ward.client.submit(ward.segment(20)[0])
    ward.review("clinic")
    store, [copy] = ward.node("clinic").held.store, ward.copies("clinic")
    ward.slots += [split_key(ward.slots[2])._replace(series=each).key for each in (1, 2)]
    for first, is_seal, height in ((30, False, 10**9), (50, True, 1)):
        packed, raw = pack(ward.leaves(first))
        file = copy.label.id._replace(root=packed.root, file=packed.file, is_seal=is_seal)
        with closing(store.draft(None)) as draft:
            draft.write(raw)
            label = copy.label._replace(id=file, height=height, expires_at_us=0)
            replace(store, epoch=7).keep(draft.finish(label), lambda: True)
    ward.review("clinic")
    assert ward.values("clinic") == [10, 11, 12, 50, 51, 52, 53, 54]
    recovery = SimpleNamespace(fork=SimpleNamespace(height=ward.client.linearize()))
    ward.client.submit(operations.bind_series(ward.twins[2], ["reused"], ["member:clinic"]))
    monkeypatch.setattr("twinledger.server.segments.copies.load_recovery", lambda *_: recovery)
    ward.review("clinic")
    assert ward.values("clinic") == [10, 11, 12, 50, 51, 52]


def test_a_node_that_lost_its_content_still_waits_for_its_mirrors(ward, tmp_path, monkeypatch):
    node = ward.node("clinic")
    store = replace(node.held.store, folder=tmp_path / "c", keys_folder=tmp_path / "k")
    Mirrors(store).add("stopped", "clinic/mirror")
    shutil.rmtree(store.folder)
    assert Mirrors(store).words() == {"stopped": MirrorWord()}
    monkeypatch.setattr(node.held, "mirrors", frozenset({"clinic/unheard"}))
    ward.client.submit(operations.erase_series(ward.twins[0], ["pulse"]))
    assert ward.client.content.holders(ward.twins[0])[0].holders[0].state is HolderState.ASKED
    assert "waits for clinic/unheard" in " ".join(node.warnings())


def test_the_only_node_believes_a_leap_of_its_clock_a_day_later(ward, tmp_path):
    store = replace(ward.node("port").held.store, folder=tmp_path)
    for day, believed in [(10, 10), (900, 10), (11, 11), (30, 11), (30, 11), (31, 31)]:
        restarted = LoneClock(store)
        assert restarted.believed_us(day * DAY_US) == believed * DAY_US
        restarted.save()


def test_one_wrong_clock_lets_nothing_expire():
    clock = Clock(machine_us=lambda: 9_000, timer_us=lambda: 0)
    assert [clock.reached_us(nodes) for nodes in (1, 2, 3)] == [9_000, 0, 0]
    clock._others = {"other": 100}
    assert [clock.reached_us(nodes) for nodes in (2, 3, 4)] == [100, 100, 0]


def test_time_ends_stagings_days_and_the_wait_for_a_seal_but_nothing_else(ledger):
    kept, expiring, sealed, disputed = Ward(ledger), Ward(ledger, 3), Ward(ledger), Ward(ledger)
    for ward in (kept, expiring, sealed, disputed):
        ward.write(10)
    kept.stage(*kept.segment(20))
    kept.review("insurer")
    assert 20 in kept.values("insurer")
    sealed.seal(50)
    disputed.seal(50)
    disputed.answer(confirms=False)
    sealed.review("clinic")
    kept.run(ledger._nodes.skip_to(ledger._nodes.now_us + 8 * 86_400_000_000))  # without a block
    for member in ("clinic", "insurer"):
        kept.run(kept.node(member).policy.schedule_due_work())
        kept.until_it_has(member, [10, 11, 12])
        expiring.until_it_has(member, [])
        disputed.review(member)
        assert 10 in disputed.values(member)
    sealed.until_it_has("clinic", [50, 51, 52])
    newcomer = sealed.node("insurer")  # it has only the seal, as if it had joined just now
    sealed.review("insurer")
    (segment,) = (it for it in sealed.copies("insurer") if not it.label.id.is_seal)
    newcomer.held.store.destroy(sealed.day, segment.label.id.name, segment)
    assert sealed.review("insurer")
    obstacles = newcomer.policy.days.obstacles
    until(lambda: sealed.review("insurer") and sealed.day not in obstacles, "it does not warn")
    kept.review("clinic")
    assert "nobody has sealed them" in " ".join(kept.node("clinic").warnings())
    with refused(Code.SERIES_ERASED):
        expiring.entries()
