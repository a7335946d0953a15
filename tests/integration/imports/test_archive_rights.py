"""An archive carries samples, rights and, on request, private data into another ledger."""

import json
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from tests.support.twins.dtdl import interface, prop
from twinledger.client import Code, Effect, LedgerError, Permission, SyncLedger, Timestamp
from twinledger.client import operations as op
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.testing import TestLedger

pytestmark = pytest.mark.filterwarnings("ignore:.*keeps member.miller from reading")
READ, WRITE = [Permission.READ], [Permission.WRITE]
OVEN = "dtmi:baker:Oven;1"
MARCH, FAR = 1_772_323_200_000_000, Timestamp(4_000_000_000_000_000)
MANUAL = bytes(range(256)) * (CHUNK_BYTES // 256 + 1)


@pytest.fixture(scope="module")
def source() -> Iterator[TestLedger]:
    with TestLedger(members=["baker", "miller"]) as ledger:
        baker = ledger.client("baker")
        for name in ("baker/chef", "baker/clerk"):
            ledger.admit(name)
        baker.models.add(interface(prop("level"), model_id=OVEN))
        baker.twins.create("oven", model=OVEN)
        baker.twins.create("dough", set={"cost": 3})
        baker.twins.record("dough", {"weight": [(MARCH, 1.5)]})
        baker.twins.record("dough", {"heat": [(MARCH, 61.5)]}, readers=["member:baker"])
        baker.content.set(
            "dough", {"recipe": "sugar-17"}, readers=["identity:baker/chef", "identity:baker/admin"]
        )
        baker.content.set("dough", desired={"price": 5.0}, readers=["member:miller"])
        baker.content.attach("dough", MANUAL, name="manual.pdf")
        baker.access.grant("dough", "member:miller", READ, path="reported", expires_at=FAR)
        baker.access.revoke("dough", "member:baker:operator", READ, path="reported/cost")
        baker.access.revoke("dough", "member:baker", WRITE, path="telemetry")
        baker.access.grant_fleet(OVEN, "member:miller", READ)
        parties = ["member:baker", "member:miller"]
        baker.submit(
            op.put_sign_off("dough", op.sign_off(2, parties, WRITE, path="desired")),
            op.put_sign_off("dough", op.sign_off(2, parties, [Permission.ADMINISTER])),
        )
        yield ledger


@pytest.fixture(scope="module")
def archive(source: TestLedger, tmp_path_factory: pytest.TempPathFactory) -> Path:
    result = source.client("baker").export(tmp_path_factory.mktemp("out") / "a.zip", private=True)
    assert (result.samples, result.rights, result.private_values, result.files) == (2, 6, 2, 1)
    return result.path


def members(path: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(path) as package:
        return {name: package.read(name) for name in package.namelist()}


def readers(client: SyncLedger) -> dict[str, tuple[str, ...]]:
    return {each.path: each.readers for each in client.content.find("dough")}


@pytest.mark.parametrize("options", [{}, {"samples": False}, {"format": "csv", "samples": True}])
def test_an_export_that_could_hold_private_data_must_be_told_what_to_do(
    source: TestLedger, tmp_path: Path, options: dict
):
    with pytest.raises(LedgerError, match=r"EXPORT_FAILED.*--private.*--no-private"):
        source.client("baker").export(tmp_path / "a.zip", **options)
    assert not [*tmp_path.iterdir()]


def test_an_archive_without_private_data_counts_it_and_keeps_samples_and_rights(
    source: TestLedger, tmp_path: Path
):
    result = source.client("baker").export(tmp_path / "a.zip", private=False)
    left_out = {each.kind: each.number for each in result.left_out}
    assert [left_out[it] for it in ("private_values", "files", "unasked_private_series")] == [
        2,
        1,
        1,
    ]
    assert (result.samples, result.rights) == (1, 6)
    everything = b"".join(members(result.path).values())
    assert not [each for each in (b"sugar-17", b"61.5", MANUAL[:256]) if each in everything]


def test_private_data_of_other_readers_is_counted_and_not_written(
    source: TestLedger, tmp_path: Path
):
    result = source.client("miller").export(tmp_path / "a.zip", private=True)
    assert (result.private_values, result.files, result.samples) == (1, 0, 1)
    assert {each.kind: each.number for each in result.left_out}["others_content"] == 2
    assert source.client("miller").export(tmp_path / "b.zip", prefix="oven").rights == 1


def test_an_import_gives_back_rights_and_private_data_once(source: TestLedger, archive: Path):
    assert archive.stat().st_mode & 0o077 == 0
    assert json.loads(members(archive)["manifest.json"])["version"] == 4
    with TestLedger(members=["baker", "miller"]) as ledger:
        for name in ("baker/chef", "baker/clerk"):
            ledger.admit(name)
        baker = ledger.client("baker")
        plan = baker.imports.plan(archive)
        assert "not shared with their earlier readers member:miller" in str(plan)
        assert baker.imports.run(plan).recorded == plan.new

        before, after = (each.access.policy("dough") for each in (source.client("baker"), baker))
        assert (after.rules, after.sign_offs) == (before.rules, before.sign_offs)
        assert baker.access.fleet_rules() == source.client("baker").access.fleet_rules()
        twin = baker.twins.get("dough")
        assert repr((twin.reported["recipe"], twin.desired["price"])) == repr(("sugar-17", 5.0))
        assert [each.path for each in twin.properties] == ["cost"]
        assert b"".join(baker.content.stream("dough", "manual.pdf")) == MANUAL
        assert baker.content.files("dough")[0].media_type == "application/pdf"
        assert baker.twins.samples("dough", "heat").values == [61.5]
        assert readers(baker) == {
            "desired/price": ("member:baker",),
            "file/manual.pdf": ("member:baker",),
            "reported/recipe": ("identity:baker/admin", "identity:baker/chef"),
        }
        assert ledger.client("baker/clerk").twins.get("dough").reported == {}

        again = baker.imports.plan(archive)
        assert (again.new.total, again.conflicts, again.refusals) == (0, (), ())
        baker.content.set("dough", {"recipe": "salt-2"})
        baker.content.erase("dough", "file/manual.pdf")
        changed = baker.imports.plan(archive)
        assert ["another private value" in each.cause for each in changed.conflicts] == [True]
        assert ["was erased" in each.cause for each in changed.refusals] == [True]
        assert "sugar-17" not in str(changed)


def test_another_member_gets_the_denials_but_not_what_the_old_owner_granted(
    source: TestLedger, tmp_path: Path
):
    archive = source.client("baker").export(tmp_path / "a.zip", prefix="dough", private=True).path
    with TestLedger(members=["buyer", "miller"]) as ledger:
        ledger.admit("buyer/clerk")
        as_operator = ledger.client("buyer/clerk").imports.plan(archive)
        assert [each.count for each in as_operator.refusals if "only an admin" in each.cause] == [2]

        buyer = ledger.client("buyer")
        plan = buyer.imports.plan(archive)
        assert [(each.count, "another owner" in each.cause) for each in plan.refusals] == [
            (3, True)
        ]
        with pytest.raises(LedgerError, match="--skip-refused"):
            buyer.imports.run(plan)
        buyer.imports.run(buyer.imports.plan(archive, skip_refused=True))
        rules = buyer.access.policy("dough").rules
        assert {(each.subject.text, each.effect) for each in rules} == {
            ("member:buyer:operator", Effect.REVOKE),
            ("member:buyer", Effect.REVOKE),
        }
        assert set(readers(buyer).values()) == {("member:buyer",)}


def test_nothing_is_granted_to_a_name_that_no_member_has(archive: Path):
    with TestLedger(members=["baker"]) as ledger:
        (refusal,) = ledger.client("baker").imports.plan(archive).refusals
    assert (refusal.count, "does not have" in refusal.cause) == (4, True)


@pytest.mark.parametrize(
    ("member", "old", "new", "words"),
    [
        ("rights.jsonl", b'"grant"', b'"gift"', "expected a grant"),
        ("rights.jsonl", b'"read"', b"7", "expected a grant"),
        ("rights.jsonl", b'"member:miller"', b'"miller"', "miller"),
        ("private_content.jsonl", b"private_files/000001", b"../../a", "expected private_files"),
        ("private_content.jsonl", b'"value"', b'"other"', "expected the field `value`"),
        ("private_files/000001", b"\xfe\xff", b"", "truncated"),
    ],
)
def test_a_damaged_right_or_private_entry_is_refused(
    source: TestLedger,
    archive: Path,
    tmp_path: Path,
    member: str,
    old: bytes,
    new: bytes,
    words: str,
):
    with zipfile.ZipFile(tmp_path / "bad.zip", "w") as package:
        for name, content in members(archive).items():
            package.writestr(name, content.replace(old, new) if name == member else content)
    with refused(Code.FILE_UNREADABLE, words):
        source.client("baker").imports.plan(tmp_path / "bad.zip")
