"""An import of twins orders its work, foresees refusals, and changes nothing unasked."""

import json
import random
from dataclasses import astuple, replace
from itertools import islice
from pathlib import Path

import pytest

from tests.support.twins.dtdl import content, interface, prop
from twinledger.bulk import sources
from twinledger.bulk.importing import lookups
from twinledger.bulk.records import Position, TwinEntry
from twinledger.client import Code, LedgerError, connect_sync, operations, to_frame
from twinledger.client.reading import twin_requests

REGISTER = {"id": "Tag", "relate": "locatedIn=Room"}


def causes(problems):
    return {each.cause: each.count for each in problems}


def test_models_twins_and_relationships_go_in_whatever_the_order_of_files(command, file, ledger):
    located = content("Relationship", "locatedIn", target="dtmi:utility:Room;1")
    models = [
        interface(prop("serial", "string"), prop("power"), located, model_id="dtmi:utility:Fan;1"),
        interface(model_id="dtmi:utility:Room;1"),
    ]
    rows = "Tag,Type,serial,power,Room", "Kühler-1,Fan,71,5,Raum 1", "Raum 1,Room,,,"
    files = file(*rows), file(json.dumps(models), name="models.json")
    options = "--id", "Tag", "--model-column", "Type", "--relate", "locatedIn=Room", "--yes"
    done = command("import", *files, *options)
    assert "the model Fan is written as dtmi:utility:Fan;1" in done.stdout
    assert "Recorded 2 models, 2 twins, 1 relationship" in done.stdout
    fan = ledger.twins.get("Kühler-1")
    assert (fan.model, fan.reported) == ("dtmi:utility:Fan;1", {"serial": "71", "power": 5.0})
    assert fan.relationships[0].target_id == ledger.twins.get("Raum 1").id
    assert "There is nothing to record." in command("import", *files, *options).stdout
    frame = to_frame(ledger.twins.list(model="dtmi:utility:Fan;1"))
    assert frame.loc["Kühler-1", "serial"] == "71"


def test_an_unlikely_position_is_refused_also_far_down_in_a_register(file, ledger):
    rows = (f"far-{n},{151 if n == 2_000 else 48}" for n in range(2_001))
    plan = ledger.imports.plan(file("Tag,lat", *rows), id="Tag")
    assert [each.code for each in plan.refusals] == [Code.BAD_VALUE]


def test_a_header_with_a_unit_that_the_model_lacks_gets_advice_and_no_note(file, ledger):
    model = interface(prop("limit"), model_id="dtmi:utility:Oven;1")
    files = file("Tag,limit [°F]", "oven,212"), file(json.dumps(model), name="oven.json")
    plan = ledger.imports.plan(*files, id="Tag", model="dtmi:utility:Oven;1")
    assert "--rename 'limit [°F]=limit'" in plan.refusals[0].cause
    assert "as written" not in str(plan)


def test_a_changed_property_is_a_conflict_and_a_new_one_is_added(file, ledger):
    ledger.twins.create("changed", set={"a": 1, "b": True, "site": {"town": "Ulm"}})
    name = file("Tag,a,b,site/town,site/floor", "changed,1.0,1,Ulm,2")
    with pytest.raises(LedgerError, match="b of changed is True, not 1") as stopped:
        ledger.imports.load(name, id="Tag")
    assert stopped.value.code is Code.IMPORT_CONFLICT
    expected = {"a": 1, "b": True, "site": {"town": "Ulm", "floor": 2}}
    ledger.imports.run(ledger.imports.plan(name, id="Tag", on_conflict="skip"))
    assert repr(ledger.twins.get("changed").reported["b"]) == "True"
    assert ledger.twins.get("changed").reported == expected
    ledger.imports.run(ledger.imports.plan(name, id="Tag", on_conflict="write"))
    assert repr(ledger.twins.get("changed").reported["b"]) == "1"


def test_a_target_that_nobody_describes_is_created_only_on_request(file, ledger):
    name = file("Tag,Room", "lonely,room-9")
    (refusal,) = ledger.imports.plan(name, **REGISTER).refusals
    assert "--create-missing" in refusal.cause
    result = ledger.imports.load(name, **REGISTER, create_missing=True)
    assert (result.recorded.twins, result.recorded.relationships) == (2, 1)


def test_the_limit_on_relationships_is_foreseen_also_across_imports(file, ledger):
    rows = [f"spoke-{number},hub" for number in range(1_001)]
    plan = ledger.imports.plan(file("Tag,Room", "hub,", *rows), **REGISTER, skip_refused=True)
    limit = "one member may add 1,000 relationships to a twin; a vote can raise max_relationships"
    assert causes(plan.refusals) == {limit: 1}
    assert ledger.imports.run(plan).recorded.relationships == 1_000
    (warning,) = ledger.imports.plan(file("Tag,Room", "late,hub"), **REGISTER).warnings
    assert "max_relationships" in warning


def test_existing_twins_are_found_between_pages_of_others(file, ledger, monkeypatch):
    monkeypatch.setattr(lookups, "PAGE_SIZE", 20)
    monkeypatch.setattr(twin_requests, "PAGE_SIZE", 20)
    ledger.submit(*(operations.create_twin(f"many-{number:03}") for number in range(0, 240, 2)))
    rows = [f"many-{number:03}" for number in (*range(40), *range(200, 260))]
    plan = ledger.imports.plan(file("Tag", *rows), id="Tag")
    assert (plan.present.twins, plan.new.twins) == (40, 60)


def test_a_twin_that_does_not_fit_is_refused_with_its_relationships(file, ledger):
    model = "dtmi:utility:Strict;1"
    ledger.models.add(
        interface(prop("n", "integer"), content("Relationship", "locatedIn"), model_id=model)
    )
    name = file("Tag,n,Room", "fits,1,misfit", "misfit,1.5,", "=,2,", "a\ue000b,3,")
    plan = ledger.imports.plan(name, **REGISTER, model=model)
    assert (plan.new.twins, plan.new.relationships) == (2, 0)
    assert [cause[:14] for cause in sorted(causes(plan.refusals))] == [
        "BAD_TWIN_ID: T",
        "a twin that it",
        "in dtmi:utilit",
    ]
    absent = ledger.imports.plan(name, id="Tag", model="dtmi:utility:Absent;1")
    assert "is not registered" in absent.refusals[0].cause


def test_a_twin_too_large_for_one_transaction_arrives_whole(file, ledger):
    values = {f"p{number}": f"text {number} " * 40 + "end" for number in range(900)}
    ledger.imports.load(
        file(",".join(["Tag", *values]), ",".join(["large", *values.values()])), id="Tag"
    )
    assert ledger.twins.get("large").reported == values


def test_a_private_property_is_never_sent_in_plain(file, ledger):
    ledger.twins.create("secret", set={"price": 5}, readers=[])
    plan = ledger.imports.plan(file("Tag,price", "secret,6"), id="Tag", on_conflict="write")
    assert not plan.new.total
    assert "would make it public" in plan.refusals[0].cause


def test_a_refusal_names_public_once_the_private_property_is_erased(file, ledger):
    ledger.twins.create("erased", set={"price": 5}, readers=[])
    name = file("Tag,price", "erased,6")
    assert "--public" not in ledger.imports.plan(name, id="Tag").refusals[0].cause
    ledger.content.erase("erased", "price")
    assert "--public" in ledger.imports.plan(name, id="Tag").refusals[0].cause


def test_a_missing_right_shows_in_the_plan(file, layout, ledger):
    ledger.twins.create("theirs")
    name = file("time,flow", "2026-03-01T08:00:00Z,1")
    with connect_sync(
        profile=layout.profile, identity=layout.identity("maintenance/admin")
    ) as other:
        plan = other.imports.plan(name, twin="theirs")
    assert "ACCESS_DENIED" in plan.refusals[0].cause


def test_a_rejection_that_no_plan_foresaw_stops_the_run_or_is_left_out(file, ledger):
    name = file("Tag,Room", *(f"raced-{number},raced-0" for number in range(8)))
    plans = [ledger.imports.plan(name, **REGISTER, skip_refused=each) for each in (False, True)]
    ledger.twins.create("raced-5")
    with pytest.raises(LedgerError, match=r"recorded nothing.*TWIN_EXISTS") as stopped:
        ledger.imports.run(plans[0])
    assert stopped.value.code is Code.IMPORT_INCOMPLETE
    plan = ledger.imports.plan(name, **REGISTER, skip_refused=True)
    ledger.twins.create("raced-3")
    result = ledger.imports.run(plan)
    assert (result.recorded.twins, result.recorded.relationships) == (6, 7)
    assert [each.count for each in result.rejections] == [1, 1]
    plan.write_refused("left.csv")
    assert "data.csv,5,TWIN_EXISTS" in Path("left.csv").read_text().replace('"', "")
    assert ledger.imports.run(plans[1]).recorded.total == 1


def test_a_model_with_other_content_is_a_conflict_and_the_ledgers_version_counts(file, ledger):
    model = "dtmi:utility:Settled;1"
    ledger.models.add(interface(prop("n", "string"), model_id=model))
    other = file(json.dumps(interface(prop("n", "integer"), model_id=model)), name="model.json")
    files = other, file("Tag,n", "settled,7")
    with pytest.raises(LedgerError, match=r"IMPORT_CONFLICT.*models never change"):
        ledger.imports.load(*files, id="Tag", model=model)
    assert ledger.imports.plan(*files, id="Tag", model=model, on_conflict="write").refusals
    ledger.imports.run(ledger.imports.plan(*files, id="Tag", model=model, on_conflict="skip"))
    assert ledger.twins.get("settled").reported == {"n": "7"}


def test_a_register_completes_a_twin_that_samples_created_and_both_plans_name_the_lost_label(
    file, ledger
):
    samples = ledger.imports.plan(
        file("time,flow", "2026-03-01T08:00:00Z,1"), twin="early", create_missing=True
    )
    assert "a free label cannot be added later" in str(samples)
    ledger.imports.run(samples)
    plan = ledger.imports.plan(file("Tag,Type,kW", "early,Blower,3"), id="Tag", model_column="Type")
    assert [*plan.losses.values()] == [1]
    ledger.imports.run(plan)
    assert ledger.twins.get("early").reported == {"kW": 3}


def test_a_value_that_is_set_while_the_plan_waits_is_not_replaced(file, ledger):
    ledger.twins.create("waiting")
    plan = ledger.imports.plan(file("Tag,b", "waiting,mine"), id="Tag")
    ledger.twins.update("waiting", set={"b": "a colleague's"})
    with pytest.raises(LedgerError, match="IMPORT_CONFLICT"):
        ledger.imports.run(plan)


def test_a_value_below_a_number_is_refused(file, ledger):
    ledger.twins.create("scalar", set={"motor": 5})
    plan = ledger.imports.plan(file("Tag,motor/speed", "scalar,5"), id="Tag")
    assert causes(plan.refusals) == {"a property lies below another one": 1}


@pytest.mark.parametrize("other", [{"model": "valve"}, {"model": "pump", "set": {"n": 2}}])
def test_another_thing_with_the_same_name_is_not_retired(tmp_path, ledger, monkeypatch, other):
    twin = f"namesake-{len(other)}"
    ledger.twins.create(twin, **other)
    entry = TwinEntry(Position("old.zip"), twin, "pump", {"n": 1}, retired=True)
    monkeypatch.setattr(sources, "_read_folder", lambda *_: (each for each in [entry]))
    plan = ledger.imports.plan(tmp_path, on_conflict="skip", skip_refused=True)
    assert not plan.new.total


@pytest.mark.parametrize(
    ("named", "used"), [([], "utility-1"), (["maintenance-1"], "maintenance-1")]
)
def test_values_go_through_the_own_members_node_unless_another_is_named(file, layout, named, used):
    profile = replace(layout.profile, first_node="maintenance-1")
    with connect_sync(named, profile=profile, identity=layout.identity()) as ledger:
        ledger.imports.load(file("Tag,n", f"via-{used},1"), id="Tag")
        assert ledger.status().node_id == used


def test_a_relationship_to_an_existing_twin_shares_the_transaction_of_its_source(file, ledger):
    ledger.twins.create("hall")
    result = ledger.imports.load(file("Tag,Room", "door-1,hall", "door-2,hall"), **REGISTER)
    assert (result.recorded.relationships, result.transactions) == (2, 1)
    result = ledger.imports.load(file("Tag,Room", "door-3,porch", "porch,hall"), **REGISTER)
    assert (result.recorded.relationships, result.transactions) == (2, 2)


def test_repeated_rows_of_a_parts_list_are_added_up_and_named(command, file, ledger):
    rows = "frame,has,bolt,4", "lid,has,bolt,2", "frame,has,bolt,4"
    words = "import", file("source,name,target,Qty", *rows), "--create-missing", "--yes"
    assert "--sum Qty" in command(*words, "--column", "Qty").stderr
    text = command(*words, "--sum", "Qty").stdout
    assert "read 3 relationships = 2 new + 1 merged" in text
    assert "1 x repeated relationships (data.csv, line 4)" in text
    assert ledger.twins.get("frame").relationships[0].properties == {"Qty": 8}
    plan = json.loads(command(*words, "--sum", "Qty", "--json").stdout)["plan"]
    assert (plan["accounts"]["relationships"]["present"], plan["merged"][0]["lines"]) == (2, [4])


def test_a_refused_row_does_not_cost_the_rows_that_refer_to_its_twin(file, ledger):
    name = file("Tag,Type,Room", "attic,Loft,#REF!", "cellar,Vault,#REF!", "lamp,Light,attic")
    plan = ledger.imports.plan(name, **REGISTER, model_column="Type", skip_refused=True)
    assert str(ledger.imports.run(plan).recorded) == "2 twins, 1 relationship"
    assert ledger.twins.get("attic").model == "Loft"


@pytest.mark.parametrize("label", ["Stool", "*"])
def test_a_type_can_stay_a_free_label_beside_a_model_of_its_name(file, ledger, label):
    model = file(json.dumps(interface(model_id="dtmi:utility:Stool;1")), name="stool.json")
    files = file("Tag,Type,Colour", "stool-1,Stool,red"), model
    plan = ledger.imports.plan(*files, id="Tag", model_column="Type")
    assert "--label Stool" in plan.refusals[0].cause
    plan = ledger.imports.plan(*files, id="Tag", model_column="Type", label=label)
    assert (plan.new.twins, plan.refusals, plan.warnings) == (1, (), ())


def test_long_names_of_every_kind_are_shortened_and_found_again(file, ledger):
    twin, label, path, link = (f"{each} of many words" * 9 for each in "abcd")
    name = file(f"Tag,Type,{path},To", f"{twin},{label},1,", f"near,,2,{twin}")
    options = {"id": "Tag", "model_column": "Type", "relate": {link: "To"}}
    ledger.imports.run(plan := ledger.imports.plan(name, **options))
    assert plan.shortened.keys() == {twin, label, path, link}
    assert ledger.twins.get(plan.shortened[twin]).reported == {plan.shortened[path]: 1}
    again = ledger.imports.plan(name, **options)
    assert (again.new.total, again.refusals) == (0, ())


def test_the_advised_rename_of_a_series_is_exact_and_never_joins_two(file, ledger):
    series = (content("Telemetry", each, schema="double") for each in ("temp", "flow"))
    model = file(json.dumps(interface(*series, model_id="dtmi:utility:Kiln;1")), name="kiln.json")
    name = file("time,Temp (°C),flow (in),flow (out)", "2026-03-01T08:00Z,1,2,3")
    text = str(
        ledger.imports.plan(
            name, model, twin="kiln", model="dtmi:utility:Kiln;1", create_missing=True
        )
    )
    assert "add --rename 'Temp (°C)=temp'" in text
    assert "=flow" not in text


def random_file(kind, chance, prefix):
    """Returns the header, 40 lines with repeats and faults, and the options of a file."""

    def twin():
        return chance.choice([*(f"{prefix}-{n}" for n in range(7)), "", "a\ue000b"])

    def value():
        return chance.choice([*"11111122", "", "#REF!", "1,1"])

    def time():
        return f"{chance.choice([2026] * 9 + [2200])}-03-01T{chance.choice([10, 11, 12, 77])}:00Z"

    def entry():
        link = {"$relationshipName": "feeds", "$targetId": twin() or None}
        return json.dumps(
            {"$dtId": twin()} | chance.choice([link, link | {"a": 1}, {"a": value()}])
        )

    header, line, options = {
        "samples": (
            ["time,twin,a,b,Quality"],
            lambda: f"{time()},{twin()},{value()},{value()},{chance.choice(['ok'] * 5 + ['bad'])}",
            {"twin_column": "twin", "time": "time", "quality": "Quality", "good": "ok"}
            | {"create_missing": True},
        ),
        "register": (["Tag,a,Room"], lambda: f"{twin()},{value()},{twin()}", REGISTER),
        "links": (
            ["source,name,target,a"],
            lambda: f"{twin()},feeds,{twin()},{value()}",
            {"column": "a", "create_missing": True},
        ),
        "graph": ([], entry, {}),
    }[kind]
    return header, [*islice((it for it in iter(line, None) if it.strip(",")), 40)], options


@pytest.mark.parametrize("kind", ["samples", "register", "links", "graph"])
def test_the_accounts_of_random_files_add_up(file, ledger, kind):
    chance = random.Random(kind)
    choices = [{"on_conflict": "skip"}, {"on_conflict": "write"}, {"correct": True, "reason": "r"}]
    for turn in range(6):
        header, lines, options = random_file(kind, chance, kind)
        options = options | choices[turn % 3] | {"header_row": 1, "skip_refused": True}
        plan = ledger.imports.plan(file(*header, *lines), **options)
        assert plan.accounts["rows" if header else "entries"].read == len(lines)
        for read, *fates in map(astuple, plan.accounts.values()):
            assert read == sum(fates), str(plan)
        assert sum(it.count for it in plan.merged) == sum(
            it.merged for it in plan.accounts.values()
        )
        if not turn:
            assert ledger.imports.run(plan).recorded == plan.new
