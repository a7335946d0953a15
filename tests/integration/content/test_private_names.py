"""New names and erased paths beside private data are published only if the writer says so."""

import asyncio
import json
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from tests.support.cli.commands import invoke, refusal, run
from twinledger import testing
from twinledger.client import Code, LedgerError, RecordingError, Role, SampleChange
from twinledger.client import operations as op
from twinledger.connectors import Outbox, Reading
from twinledger.core.ledger.json_form import to_json

PRIVATE = Code.PROPERTY_IS_PRIVATE
SECRET = "a secret of the patient"
NUMBERS = count()


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger(["clinic"]) as made:
        made.admit("clinic/doctor", Role.OPERATOR)
        yield made


@pytest.fixture
def ledger(site):
    return site.client("clinic")


@pytest.fixture
def twin(ledger):
    """A twin whose `vitals/pulse` is private, and whose `tenant` was."""
    twin_id = f"patient-{next(NUMBERS)}"
    ledger.twins.create(twin_id, set={"vitals/pulse": 72, "tenant": "Ana"}, readers=[])
    height = ledger.content.erase(twin_id, "tenant").height
    yield twin_id
    blocks = ledger.blocks(height, ledger.linearize())
    assert SECRET.encode() not in b"".join(raw for each in blocks for raw in each.transactions)


def now(minutes=0):
    return datetime.now(UTC) - timedelta(minutes=minutes)


def test_a_program_that_has_not_read_the_twin_publishes_an_erased_path_only_on_purpose(site, twin):
    async def write():
        async with site.connect("clinic") as ledger:
            operation = op.update_twin(twin, set={"tenant": SECRET})
            for call in (ledger.simulate, ledger.submit, lambda it: ledger.send(ledger.sign(it))):
                with pytest.raises(LedgerError, match=r"was private.*--public") as caught:
                    await call(operation)
                assert caught.value.code is PRIVATE
            await ledger.twins.update(twin, set={"tenant": "vacant"}, public=True)
            await ledger.twins.update(twin, set={"tenant": "still vacant"})
            return await ledger.twins.get(twin)

    assert asyncio.run(write()).reported["tenant"] == "still vacant"


@pytest.mark.parametrize("series", ["vitals/pulse", "vitals", "vitals/pulse/low", "tenant"])
def test_a_sample_under_a_private_name_is_refused_each_time_unless_it_is_public(
    ledger, twin, series
):
    for _ in range(2):
        with pytest.raises(RecordingError, match=r"name of a private property.*--public"):
            ledger.twins.record(twin, {series: [(now(), SECRET)]})
        ledger.twins.record(twin, {series: [(now(), "for all")]}, public=True)
    ledger.twins.record(twin, {"vitals/pulses": [(now(), 1)]}, public=True)
    assert ledger.twins.samples(twin, series).values == ["for all"] * 2


def test_erasing_one_field_declares_no_erased_neighbour_public(ledger, twin):
    ledger.content.set(twin, {"vitals/name": "Ana"})
    ledger.content.erase(twin, "vitals/name")
    erasure = op.erase_content(twin, "reported/vitals/pulse")
    with pytest.raises(LedgerError) as caught:
        ledger.submit(erasure, op.update_twin(twin, set={"vitals": {"name": SECRET}}))
    assert caught.value.code is PRIVATE


def test_declaring_it_public_does_not_publish_a_property_that_is_private(ledger, twin):
    with pytest.raises(LedgerError) as caught:
        ledger.twins.update(twin, set={"vitals/pulse": SECRET}, public=True)
    assert caught.value.code is PRIVATE


def test_a_correction_or_an_approval_publishes_no_such_sample_either(ledger, twin):
    time, sample = now(5), op.record(twin, {"tenant": [(now(), SECRET)]})
    ledger.twins.record(twin, {"tenant": [(time, "for all")]}, public=True)
    put = op.put_content(twin, "desired/dose", bytes(range(32)), ["member:clinic"])
    for call in (
        lambda: ledger.twins.correct(twin, "tenant", time, SECRET, reason="r"),
        lambda: ledger.approvals.ask(sample, reason="r", approvers=["member:clinic"]),
        lambda: ledger.submit(put, op.record(twin, {"dose": [(now(), SECRET)]})),
    ):
        with pytest.raises(LedgerError) as caught:
            call()
        assert caught.value.code is PRIVATE
    ledger.twins.correct(twin, "tenant", time, "for all, really", reason="r", public=True)
    assert ledger.twins.withdraw(twin, "tenant", time, reason="r").receipts


def test_a_batcher_hands_back_that_series_and_records_the_others(ledger, twin):
    ledger.twins.record(twin, {"steps": [(now(1), 0)]}, public=True)

    def record(value, **options):
        with ledger.twins.batcher(**options) as batcher:
            batcher.record(twin, {"steps": [(now(), 1)], "tenant": [(now(), value)]})

    with pytest.raises(RecordingError) as caught:
        record(SECRET)
    assert [(it.series, it.error.code) for it in caught.value.unrecorded] == [("tenant", PRIVATE)]
    record("for all", public=["tenant"])
    assert [len(ledger.twins.samples(twin, each)) for each in ("steps", "tenant")] == [3, 1]


def test_an_outbox_sets_that_series_aside_and_records_the_others(site, ledger, twin, tmp_path):
    ledger.twins.record(twin, {"steps": [(now(1), 0)]}, public=True)

    async def send(value, **options):
        problems, keys = [], {"profile": site.profile_file("clinic"), "identity": ledger.identity}
        file = tmp_path / f"{len(options)}.sqlite"
        async with Outbox(file, on_problem=problems.append, **keys, **options) as outbox:
            await outbox.put(
                [Reading(twin, "steps", now(), 1), Reading(twin, "tenant", now(), value)]
            )
            await outbox.flush()
        return [each.code for each in problems]

    assert asyncio.run(send(SECRET)) == [PRIVATE]
    assert asyncio.run(send("for all", public=["tenant"])) == []
    assert [len(ledger.twins.samples(twin, each)) for each in ("steps", "tenant")] == [3, 1]


def test_each_command_refuses_it_and_takes_public(site, ledger, twin, tmp_path):
    access, file = ("--profile", site.profile_file("clinic")), tmp_path / "log.csv"
    record, load = ("twin", "record", twin, "tenant"), ("import", file, "--twin", twin, "--yes")
    file.write_text(f"time,steps,tenant\n{now(9).isoformat()},1,2\n")
    assert refusal(*record, SECRET, *access) == PRIVATE
    assert refusal(*record, SECRET, "--dry-run", *access) == PRIVATE
    assert "--public" in invoke(*load, "--refused", tmp_path / "refused.csv", *access).stderr
    assert not ledger.twins.get(twin).series
    file.write_text(f"time,tenant\n{now(9).isoformat()},1\n")
    line = json.dumps(to_json(op.record(twin, {"tenant": [(now(8), 2)]})))
    for command in (load, ("tx", "submit", "-"), (*record, 3), ("twin", "set", twin, "tenant=4")):
        assert run(*command, "--public", *access, text=line).exit_code == 0
    assert ledger.twins.samples(twin, "tenant").values == [1, 2, 3]
    assert ledger.twins.get(twin).reported["tenant"] == 4


def test_a_withdrawal_lets_no_new_value_of_the_same_correction_through(ledger, twin):
    first = 1_772_323_200_000_000
    ledger.twins.record(twin, {"tenant": [(first, "a"), (first + 1, "b")]}, public=True)
    changes = [SampleChange(first, "a", None, withdrawn=True), SampleChange(first + 1, "b", SECRET)]
    with pytest.raises(LedgerError) as caught:
        ledger.twins.correct_many(twin, "tenant", changes, reason="r")
    assert caught.value.code is PRIVATE


def test_a_client_that_has_published_a_path_writes_to_it_as_to_any_other(ledger, twin):
    ledger.twins.update(twin, set={"tenant": "vacant"}, public=True)
    assert ledger.twins.update(twin, set={"tenant": "still vacant"}).committed


def test_a_long_write_that_ends_with_a_private_name_sends_nothing(site, ledger, twin, tmp_path):
    samples = {"steps": [(now(1), 1)], "tenant": [(now(), SECRET)]}
    with pytest.raises(RecordingError, match=r"private.*--public"):
        ledger.twins.record(twin, samples, one_by_one=True)
    lines = (to_json(op.record(twin, {name: each})) for name, each in samples.items())
    (file := tmp_path / "lines.jsonl").write_text("\n".join(map(json.dumps, lines)))
    done = invoke("tx", "submit", file, "--profile", site.profile_file("clinic"))
    assert all(each in done.stderr for each in (PRIVATE, "--public", "Nothing was sent"))
    ledger.linearize()
    assert not ledger.twins.get(twin).series


def test_a_mistyped_name_is_refused_on_every_way_in_until_it_is_declared(
    site, ledger, twin, tmp_path
):
    access, samples = ("--profile", site.profile_file("clinic")), {"puls": [(now(), SECRET)]}

    def batch():
        with ledger.twins.batcher() as batcher:
            batcher.record(twin, samples)

    for write in (
        lambda: ledger.twins.update(twin, set={"vitals/puls": SECRET}),
        lambda: ledger.simulate(op.update_twin(twin, set={"vitals/puls": SECRET})),
        lambda: ledger.twins.record(twin, samples),
        batch,
    ):
        with pytest.raises(LedgerError) as caught:
            write()
        assert (caught.value.code, caught.value.fields["case"]) == (PRIVATE, "new_name")
    lines = [op.create_twin(f"{twin}-b"), op.update_twin(twin, set={"diagnose": SECRET})]
    (tmp_path / "lines.jsonl").write_text("\n".join(json.dumps(to_json(it)) for it in lines))
    height = ledger.linearize()
    for command in (
        ("twin", "set", twin, f"diagnose={SECRET}"),
        ("twin", "record", twin, "puls", SECRET),
        ("tx", "submit", tmp_path / "lines.jsonl"),
    ):
        assert refusal(*command, *access) == PRIVATE
    assert ledger.linearize() == height
    for options in (["--public"], []):
        assert run("twin", "set", twin, "room=4", *options, *access).exit_code == 0
        assert run("twin", "record", twin, "steps", 4, *options, *access).exit_code == 0


def test_a_write_with_a_mistyped_id_is_in_no_block(site, ledger, twin):
    access = "--profile", site.profile_file("clinic")
    for command in (("set", f"{twin}x", f"tenant={SECRET}"), ("record", f"{twin}x", "p", SECRET)):
        for options in ([], ["--public"]):
            assert refusal("twin", *command, *options, *access) == Code.TWIN_NOT_FOUND
    mistyped = op.update_twin(f"{twin}x", set={"tenant": SECRET})
    with pytest.raises(LedgerError, match="TWIN_NOT_FOUND"):
        ledger.submit(op.ask_approval([mistyped], ["member:clinic"], "why"))
    items = [op.create_twin(f"{twin}-b"), op.update_twin(f"{twin}-b", set={"flow": 1})]
    assert [each.error for each in ledger.submit_many(items)] == [None, None]
