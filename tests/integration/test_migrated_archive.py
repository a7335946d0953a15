"""An export of migrated twins imports whole, and each sample under the model that it had."""

import json
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from tests.support.twins.dtdl import UNITS, content, interface, prop
from twinledger.bulk.exporting.migrations import Migrations
from twinledger.bulk.importing.delivery import Delivery
from twinledger.client import Code, LedgerError, Role
from twinledger.client import operations as op
from twinledger.client.rule_text.parser import parse_rule
from twinledger.core.ledger.canonical import Timestamp
from twinledger.testing import TestLedger
from twinledger.v1.operation_pb2 import MigrateTwin

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
T0 = 1_772_323_200_000_000
V1, V2, V3 = (f"dtmi:utility:Pump;{version}" for version in (1, 2, 3))
TWINS = ("renamed", "converted", "labelled")


def pump(model_id: str, mode: str, **units: str) -> dict[str, Any]:
    pressures = (
        content(["Telemetry", "Pressure"], name, schema="double", unit=unit)
        for name, unit in units.items()
    )
    others = content("Telemetry", "mode", schema=mode), content("Relationship", "feeds")
    return interface(
        prop("size", writable=True), *others, *pressures, model_id=model_id, context=UNITS
    )


MODELS = [
    pump(V1, "integer", pressure="kilopascal"),
    pump(V2, "string", pressureBar="bar"),
    pump(V3, "string", pressure="millibar"),
]


def migrate(twin_id: str, model: str) -> op.Operation:
    return op.Operation(migrate_twin=MigrateTwin(twin_id=twin_id, model=model))


@pytest.fixture(scope="module")
def exports(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("migrated")
    with TestLedger(["utility"]) as source:
        ledger = source.client("utility")
        ledger.models.add(MODELS)
        for operation in (
            op.create_twin("renamed", model=V1),
            op.record("renamed", {"pressure": [(T0, 400.0), (T0 + 9, 5e3)], "mode": [(T0, 1)]}),
            migrate("renamed", V2),
            op.record("renamed", {"pressureBar": [(T0 + 20, 4.5)], "mode": [(T0 + 20, "on")]}),
            op.update_twin("renamed", set={"size": 2.0}),
            op.create_twin("converted", model=V1),
            op.record("converted", {"pressure": [(T0, 400.0), (T0 + 9, 410.0)]}),
            migrate("converted", V2),
            op.record("converted", {"pressureBar": [(T0 + 10, 4.2)]}),
            migrate("converted", V3),
            op.record("converted", {"pressure": [(T0 + 5, 4050.0), (T0 + 9, 4100.0)]}),
            op.create_twin("labelled", model="label:Pump"),
            op.record("labelled", {"noise": [(T0, 7)]}),
            migrate("labelled", V2),
            op.relate("labelled", "feeds", "renamed"),
            op.retire_twin("labelled"),
        ):
            ledger.submit(operation, certified=True)
        ledger.twins.correct("renamed", "mode", T0 + 20, "off", reason="misread")
        ledger.export(folder / "all.zip", samples=True, history=True)
        ledger.export(folder / "renamed.zip", samples=True, prefix="renamed")
        ledger.export(folder / "tables", format="csv", samples=True, prefix="renamed")
    return folder


@pytest.fixture
def target() -> Iterator[TestLedger]:
    with TestLedger(["utility"]) as ledger:
        yield ledger


def recorded(ledger: Any, twin_id: str) -> list[tuple[str, int, Any, str]]:
    """Returns each sample's series, time and value, and the model under which it was recorded."""
    samples, model = [], ""
    for update in ledger.twins.history(twin_id):
        if update.kind in ("create_twin", "migrate_twin"):
            model = getattr(update.operation, update.kind).model
        for series, each in update.samples.items():
            samples += [(series, time_us - T0, value, model) for time_us, value in each]
    return sorted(samples)


RENAMED = [
    ("mode", 0, 1, V1),
    ("mode", 20, "off", V2),
    ("pressure", 0, 400.0, V1),
    ("pressure", 9, 5e3, V1),
    ("pressureBar", 20, 4.5, V2),
]
CONVERTED = [
    ("pressure", 0, 400.0, V1),
    ("pressure", 5, 4050.0, V3),
    ("pressure", 9, 410.0, V1),
    ("pressure", 9, 4100.0, V3),
    ("pressureBar", 10, 4.2, V2),
]


def as_of_1_1(archive: Path, folder: Path, *without: str) -> Path:
    """Unpacks an archive without what release 1.1.0 did not write."""
    with zipfile.ZipFile(archive) as package:
        package.extractall(folder)
    manifest = json.loads((folder / "manifest.json").read_text())
    for name in ("earlier_models.jsonl", *without):
        del manifest["files"][name]
    (folder / "manifest.json").write_text(json.dumps(manifest))
    return folder


def test_every_sample_arrives_under_its_model_and_only_once(exports: Path, target: TestLedger):
    ledger = target.client("utility")
    plan = ledger.imports.plan(exports / "all.zip")
    assert (plan.new.twins, plan.new.samples, plan.warnings) == (3, 11, ())
    assert ledger.imports.run(plan).recorded == plan.new
    assert recorded(ledger, "renamed") == RENAMED
    assert recorded(ledger, "converted") == CONVERTED
    assert recorded(ledger, "labelled") == [("noise", 0, 7, "Pump")]
    renamed, converted, labelled = map(ledger.twins.get, TWINS)
    assert (renamed.model, renamed.reported, converted.model) == (V2, {"size": 2.0}, V3)
    assert (labelled.model, labelled.retired, len(labelled.relationships)) == (V2, True, 1)
    again = ledger.imports.plan(exports / "all.zip")
    assert (again.new.total, again.refusals, again.conflicts) == (0, (), ())


def test_a_part_has_the_models_that_it_had_and_needs_the_right_to_migrate(
    exports: Path, target: TestLedger
):
    target.admit("utility/operator", Role.OPERATOR)
    (refusal,) = target.client("utility/operator").imports.plan(exports / "renamed.zip").refusals
    assert refusal.cause.endswith("import as an admin")
    target.client("utility").imports.load(exports / "renamed.zip")
    assert recorded(target.client("utility"), "renamed") == RENAMED


def interrupt(ledger: Any, archive: Path, monkeypatch: pytest.MonkeyPatch, phases: int) -> None:
    send, left = Delivery.send, iter(range(phases))

    async def interrupted(*arguments: Any, **options: Any) -> None:
        if next(left, None) is None:
            raise LedgerError(Code.CONNECTION_LOST)
        await send(*arguments, **options)

    with monkeypatch.context() as patched:
        patched.setattr(Delivery, "send", interrupted)
        with pytest.raises(LedgerError):
            ledger.imports.load(archive)


@pytest.mark.parametrize("phases", [3, 5])
def test_an_interrupted_import_goes_on_from_the_model_that_it_reached(
    exports: Path, target: TestLedger, monkeypatch: pytest.MonkeyPatch, phases: int
):
    ledger = target.client("utility")
    interrupt(ledger, exports / "all.zip", monkeypatch, phases)
    ledger.imports.load(exports / "all.zip")
    assert (recorded(ledger, "renamed"), recorded(ledger, "converted")) == (RENAMED, CONVERTED)
    assert ledger.twins.get("renamed").reported == {"size": 2.0}


@pytest.mark.parametrize("without", [(), ("history.jsonl",)])
def test_an_archive_of_1_1_arrives_whole_and_names_the_unit_that_it_cannot_tell(
    exports: Path, target: TestLedger, tmp_path: Path, without: tuple[str, ...]
):
    ledger = target.client("utility")
    plan = ledger.imports.plan(as_of_1_1(exports / "all.zip", tmp_path, *without))
    assert "give pressure of converted different units" in plan.warnings[0]
    assert ledger.imports.run(plan).recorded.samples == 11
    assert recorded(ledger, "renamed") == RENAMED
    assert (("pressure", 0, 400.0, V1) in recorded(ledger, "converted")) is not bool(without)


def test_samples_whose_model_is_missing_arrive_without_one(exports: Path, target: TestLedger):
    ledger = target.client("utility")
    ledger.models.add(MODELS[1:2])
    plan = ledger.imports.plan(exports / "tables")
    assert "add the DTDL of the twin's earlier model" in plan.warnings[0]
    ledger.imports.run(plan)
    assert recorded(ledger, "renamed")[2] == ("pressure", 0, 400.0, "")


def test_a_twin_in_use_is_not_migrated_back(exports: Path, target: TestLedger):
    ledger = target.client("utility")
    ledger.models.add(MODELS)
    ledger.twins.create("renamed", model=V2, set={"size": 2.0})
    (refusal,) = ledger.imports.plan(exports / "renamed.zip").refusals
    assert (refusal.count, "under an earlier model" in refusal.cause) == (3, True)


def test_the_samples_of_an_earlier_model_count_for_its_rules(exports, target):
    ledger = target.client("utility")
    ledger.models.add(MODELS)
    ledger.rules.add(
        f'rule high for model "{V2}" when pressureBar > 4 then raise high', accept=True
    )
    plan = ledger.imports.plan(exports / "all.zip")
    assert [each.count for each in plan.firings] == [2]
    assert ledger.imports.run(plan).firings == plan.firings


@pytest.mark.parametrize(("model", "series"), [(V1, "pressure"), (V2, "pressureBar")])
def test_old_samples_command_no_machine_under_any_of_its_models(
    exports: Path, target: TestLedger, model: str, series: str
):
    ledger = target.client("utility")
    ledger.models.add(MODELS)
    rule = f'rule stop for model "{model}" when {series} > 1 then set desired.size = 0'
    ledger.rules.add(rule, accept=True)
    with refused(Code.OLD_SAMPLES_WOULD_COMMAND):
        ledger.imports.load(exports / "renamed.zip")


def test_a_copy_gets_every_sample_by_following_the_refusal(exports: Path, target: TestLedger):
    ledger = target.client("utility")
    ledger.models.add(MODELS)
    ledger.twins.create("renamed", model=V1, set={"size": 2.0})
    ledger.twins.record("renamed", {"pressure": [(T0, 400.0)]})
    plan = ledger.imports.plan(exports / "renamed.zip", skip_refused=True)
    (advice,) = (each for each in plan.refusals if "--skip-refused, then migrate" in each.cause)
    assert f"needs {V2}" in repr(advice)
    assert ledger.imports.run(plan).recorded.samples == 2
    assert ledger.twins.get("renamed").model == V1
    ledger.submit(op.update_twin("renamed", delete=["size"]), migrate("renamed", V2))
    ledger.imports.load(exports / "renamed.zip")
    assert recorded(ledger, "renamed") == RENAMED


def test_units_survive_a_withdrawal_and_a_model_without_one(target: TestLedger, tmp_path: Path):
    bare = "dtmi:utility:Pump;4"
    with TestLedger(["utility"]) as source:
        ledger = source.client("utility")
        unitless = interface(content("Telemetry", "pressure", schema="double"), model_id=bare)
        ledger.models.add([*MODELS, unitless])
        for name in ("first", "second", "bare"):
            ledger.twins.create(name, model=V1)
            ledger.twins.record(name, {"pressure": [(T0, 400.0)]})
        ledger.twins.withdraw("first", "pressure", T0, reason="misread")
        for name in ("first", "second"):
            ledger.submit(migrate(name, V3))
            ledger.twins.record(name, {"pressure": [(T0, 4e3), (T0 + 1, 5e3)]})
        ledger.twins.withdraw("second", "pressure", T0, old=4e3, reason="misread")
        ledger.submit(migrate("bare", bare))
        ledger.export(tmp_path / "all.zip", samples=True)
    copy, later = target.client("utility"), ("pressure", 1, 5e3, V3)
    copy.imports.load(tmp_path / "all.zip")
    assert recorded(copy, "first") == [("pressure", 0, 4e3, V3), later]
    assert recorded(copy, "second") == [("pressure", 0, 400.0, V1), later]
    assert recorded(copy, "bare") == [("pressure", 0, 400.0, V1)]


def test_another_type_does_not_make_an_export_prove_the_history_of_an_unmigrated_twin(
    target: TestLedger, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    ledger, stages = target.client("utility"), []
    ledger.models.add(MODELS)
    ledger.twins.create("plain", model=V1)
    ledger.twins.record("plain", {"mode": [(T0, 1)]})
    monkeypatch.delattr(Migrations, "_timeline")
    ledger.export(tmp_path / "all.zip", samples=True, progress=lambda *it: stages.append(it))
    assert ("Looking for migrations", 1, 1) in stages


def test_a_rule_of_the_earlier_model_hides_none_of_the_later_one(exports: Path, target: TestLedger):
    ledger = target.client("utility")
    ledger.models.add(MODELS)
    for rule in (
        f'rule high for model "{V1}" when pressure > 1 then raise high',
        f'rule stop for model "{V2}" when pressureBar > 1 then set desired.size = 0',
    ):
        ledger.rules.add(rule, accept=True)
    with refused(Code.OLD_SAMPLES_WOULD_COMMAND):
        ledger.imports.load(exports / "renamed.zip")


@pytest.fixture(scope="module")
def retyped(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An archive of a twin whose only sample has the type of its earlier model."""
    file = tmp_path_factory.mktemp("retyped") / "part.zip"
    with TestLedger(["utility"]) as source:
        ledger = source.client("utility")
        ledger.models.add(MODELS)
        ledger.twins.create("retyped", model=V1)
        ledger.twins.record("retyped", {"mode": [(T0, 1)]})
        ledger.submit(migrate("retyped", V2), certified=True)
        ledger.export(file, samples=True, prefix="retyped")
    return file


def test_a_part_has_the_earlier_model_if_only_a_type_changed(retyped: Path):
    with zipfile.ZipFile(retyped) as archive:
        assert json.loads(archive.read("earlier_models.jsonl"))["models"] == [V1, V2]


def test_a_copy_that_is_two_models_behind_is_told_the_next_one(exports: Path, target: TestLedger):
    ledger = target.client("utility")
    ledger.models.add(MODELS)
    ledger.twins.create("converted", model=V1, set={"size": 2.0})
    assert f"needs {V2}" in repr(ledger.imports.plan(exports / "all.zip").refusals)


def with_rules(target: TestLedger, models: list[Any], *rules: tuple[str, str]) -> Any:
    ledger = target.client("utility")
    ledger.models.add(models)
    for number, (model, text) in enumerate(rules):
        ledger.rules.add(f'rule r{number} for model "{model}" {text}', accept=True)
    return ledger


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_twin_arrives_whole_although_rules_set_and_require_its_properties(
    exports: Path, target: TestLedger, monkeypatch: pytest.MonkeyPatch, is_interrupted: bool
):
    rules = (V1, "when pressure > 1 then set size = 1.0"), (V2, "require size > 1")
    ledger = with_rules(target, MODELS, *rules)
    if is_interrupted:
        interrupt(ledger, exports / "renamed.zip", monkeypatch, 3)
        assert ledger.twins.get("renamed").reported == {"size": 1.0}
    ledger.imports.load(exports / "renamed.zip")
    assert recorded(ledger, "renamed") == RENAMED
    assert ledger.twins.get("renamed").reported == {"size": 2.0}


@pytest.mark.parametrize(
    ("index", "condition"), [(0, "size > 0"), (0, "!has(mode) || mode > 1"), (1, "size > 2")]
)
def test_a_rule_that_would_stop_a_twin_half_way_is_named_before_anything_is_sent(
    exports: Path, target: TestLedger, index: int, condition: str
):
    ledger = with_rules(target, [MODELS[index]], ((V1, V2)[index], f"require {condition}"))
    with pytest.raises(LedgerError, match=r"IMPORT_REFUSED.*disable the rule.*utility/r0@1"):
        ledger.imports.load(exports / "renamed.zip")
    ledger.rules.disable("utility/r0")
    assert ledger.imports.load(exports / "renamed.zip").recorded.samples == len(RENAMED)


@pytest.mark.parametrize("label", ["", "Machine"])
def test_a_copy_without_a_model_gets_its_samples_before_it_is_migrated(
    exports: Path, target: TestLedger, label: str
):
    ledger = target.client("utility")
    ledger.twins.create("labelled", model=label, set={"size": 2.0})
    ledger.imports.load(exports / "all.zip", skip_refused=True)
    assert recorded(ledger, "labelled") == [("noise", 0, 7, label)]


PLAIN = interface(
    content("Telemetry", "pressure", schema="double"),
    content("Telemetry", "mode", schema="long"),
    prop("size"),
    prop("wear"),
    content("Telemetry", "noise", schema="long"),
    model_id=V1,
)


@pytest.fixture(scope="module")
def widened(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An archive whose present model lacks `noise`, and gives the other series a type or a unit."""
    file = tmp_path_factory.mktemp("widened") / "all.zip"
    with TestLedger(["utility"]) as source:
        ledger = source.client("utility")
        ledger.models.add([PLAIN, pump(V2, "double", pressure="bar", outlet="bar")])
        ledger.submit(
            op.create_twin("plain", model=V1),
            op.record("plain", {"pressure": [(T0, 400.0)], "noise": [(T0, 7)]}),
            op.create_twin("wide", model=V1),
            op.record("wide", {"pressure": [(T0, 400.0)]}),
        )
        ledger.submit(migrate("plain", V2), migrate("wide", V2), certified=True)
        ledger.export(file, samples=True)
        ledger.export(file.with_name("wide.zip"), samples=True, prefix="wide")
    return file


@pytest.mark.parametrize("earlier", [(), ((V1, "when mode > 9 then raise high"),)])
@pytest.mark.parametrize(
    "rule",
    [
        "derive desired.size = has(mode) ? 0.0 : 1.0",
        "when has(mode) for 1m then set desired.size = 0",
    ],
)
def test_old_samples_command_nothing_through_the_next_model(retyped, target, earlier, rule):
    ledger = with_rules(target, MODELS, *earlier, (V2, rule))
    with refused(Code.OLD_SAMPLES_WOULD_COMMAND):
        ledger.imports.load(retyped)


def test_samples_that_the_present_model_takes_pass_through_no_earlier_one(widened, target):
    ledger = with_rules(target, [PLAIN], (V1, "require size > 0"))
    ledger.imports.load(widened.with_name("wide.zip"))
    assert recorded(ledger, "wide") == [("pressure", 0, 400.0, V2)]


def test_a_requirement_that_earlier_samples_meet_refuses_nothing(exports: Path, target: TestLedger):
    ledger = with_rules(target, MODELS, (V2, "require has(mode)"))
    assert ledger.imports.plan(exports / "renamed.zip").warnings == ()
    assert ledger.imports.load(exports / "renamed.zip").recorded.samples == len(RENAMED)


def test_what_a_rule_has_set_stays_if_the_next_model_takes_it(widened: Path, target: TestLedger):
    ledger = with_rules(target, [PLAIN], (V1, "derive size = 1.0"), (V1, "derive wear = 2.0"))
    ledger.imports.load(widened)
    assert ledger.twins.get("plain").reported == {"size": 1.0}


def test_a_requirement_that_earlier_samples_break_is_named_before_anything_is_sent(retyped, target):
    ledger = with_rules(target, MODELS, (V2, "require !has(mode)"))
    with refused(Code.IMPORT_REFUSED, "utility/r0@1"):
        ledger.imports.load(retyped)


def test_a_value_that_a_migration_may_delete_hides_no_command(retyped, target):
    later = "when has(mode) && !has(reported.size) for 1m then set desired.size = 0"
    ledger = with_rules(target, MODELS, (V1, "when mode > 0 then set size = 1.0"), (V2, later))
    with refused(Code.OLD_SAMPLES_WOULD_COMMAND, "may fire"):
        ledger.imports.load(retyped)


@pytest.mark.parametrize("is_resumed", [False, True])
def test_a_deleted_value_without_an_old_cause_hides_no_command(widened, target, is_resumed):
    later = "when telemetry.pressure > 1 && !has(reported.wear) then set desired.size = 0"
    ledger = with_rules(target, [PLAIN], (V1, "derive wear = 2.0"))
    if is_resumed:
        ledger.twins.create("plain", model=V1)
    ledger.submit(op.add_rule(parse_rule(f'rule late for twin "plain" {later}')))
    ledger.submit(op.accept_rule("utility/late", 1))
    with refused(Code.OLD_SAMPLES_WOULD_COMMAND):
        ledger.imports.load(widened)


def test_a_value_that_a_migrated_twin_lacks_is_not_taken_for_hidden(exports, target):
    rule = "when pressureBar > desired.size then set desired.size = 0"
    with_rules(target, MODELS, (V2, rule)).imports.load(exports / "renamed.zip")


def test_a_requirement_is_tried_with_the_last_of_the_earlier_samples(exports, target):
    rule = "require !has(pressure) || pressure != 410.0"
    with refused(Code.IMPORT_REFUSED, "utility/r0@1"):
        with_rules(target, MODELS, (V3, rule)).imports.load(exports / "all.zip")


def test_all_steps_of_a_resumed_twin_are_tried_although_the_first_deletes(target, tmp_path):
    models, file = [PLAIN, *MODELS[1:]], tmp_path / "all.zip"
    with TestLedger(["utility"]) as source:
        ledger = with_rules(source, models)
        ledger.submit(op.create_twin("p", model=V1), op.record("p", {"noise": [(T0, 7)]}))
        ledger.submit(migrate("p", V2), op.record("p", {"pressureBar": [(T0, 4.0)]}))
        ledger.submit(migrate("p", V3), certified=True)
        ledger.export(file, samples=True)
    ledger = with_rules(target, models, (V1, "derive wear = 2.0"), (V3, "require size > 0"))
    ledger.twins.create("p", model=V1)
    with refused(Code.IMPORT_REFUSED, "utility/r1@1"):
        ledger.imports.load(file)


def test_a_copy_never_swaps_samples_of_the_same_time(target, tmp_path):
    with TestLedger(["utility"]) as source:
        ledger = with_rules(source, MODELS)
        ledger.submit(op.create_twin("p", model=V1), op.record("p", {"mode": [(T0, 1), (T0, 2)]}))
        ledger.submit(migrate("p", V2))
        ledger.twins.correct("p", "mode", Timestamp(T0), "on", old=1, reason="r")
        ledger.export(file := tmp_path / "all.zip", samples=True)
    ledger = target.client("utility")
    with refused(Code.IMPORT_REFUSED, "of the same time"):
        ledger.imports.load(file)
    ledger.imports.load(file, skip_refused=True)
    assert ledger.twins.samples("p", "mode").values == [2]
    assert ledger.imports.plan(file).new.samples == 0
