"""A revised building model changes only what differs, and the plan says what that is."""

import gzip
import json
import zipfile
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import pytest

from tests.support.bulk.designs import guid, ifc_text
from twinledger.bulk.importing import delivery
from twinledger.client import Code, LedgerError, Permission, connect_sync, operations


@pytest.fixture
def model(file, request):
    """Writes a model with these walls, whose ids no other test has."""

    def write(name, walls, **options):
        Path(name).write_text(ifc_text(request.node.name, walls, **options))
        return name

    write.id = lambda name: guid(request.node.name, name)
    return write


def walls(*names, width=200):
    return {each: {"Width": width} for each in names}


def names_of(elements):
    return sorted(each.name for each in elements)


def links(ledger, twin_id):
    return {(it.name, it.target_id) for it in ledger.twins.get(twin_id).relationships}


def test_a_revision_changes_only_what_differs_and_lists_it(command, model, ledger):
    first = walls("a", "b", "c", "d", "e") | {"f": {"Width": 200, "Rating": 30}}
    assert "begins the design house" in command("import", model("house.ifc", first), "-y").stdout
    ledger.twins.create("group-of-sensors")
    ledger.submit(
        operations.update_twin(model.id("f"), set={"built": True}),
        operations.relate(model.id("f"), "isContainedIn", "group-of-sensors"),
    )
    versions = {each: ledger.twins.get(model.id(each)).version for each in "ab"}
    second = walls("a", "b", "d", "g") | {"e": {"Width": 240}, "f": {"Width": 200}}
    text = command("import", model("house_v2.ifc", second, upstairs="d"), "-y").stdout
    assert "2 added, 3 changed, 1 removed, 4 unchanged" in text
    assert f"changed e ({model.id('e')}): ifc/sets/Wall/Width from 200 to 240" in text
    assert "ifc/sets/Wall/Rating from 30 to nothing" in text
    assert "now isContainedIn first floor; no longer isContainedIn ground floor" in text
    assert f"removed c ({model.id('c')})" in text
    assert versions == {each: ledger.twins.get(model.id(each)).version for each in "ab"}
    kept = ledger.twins.get(model.id("f"))
    assert (kept.reported["built"], "ifc/sets/Wall/Rating" in kept.reported) == (True, False)
    assert ("isContainedIn", "group-of-sensors") in links(ledger, kept.id)
    assert links(ledger, model.id("d")) == {("isContainedIn", model.id("first floor"))}
    assert ledger.twins.get(model.id("c")).reported["ifc/removed"] is True
    assert not links(ledger, model.id("c"))
    assert "There is nothing to record." in command("import", "house_v2.ifc", "-y").stdout

    (back,) = ledger.imports.plan("house.ifc").revisions
    assert (names_of(back.added), names_of(back.removed)) == (["c"], ["first floor", "g"])
    with pytest.raises(LedgerError, match=r"was imported before, and .* has house_v2\.ifc since"):
        ledger.imports.load("house.ifc")
    ledger.imports.load("house.ifc", on_conflict="write")
    assert "ifc/removed" not in ledger.twins.get(model.id("c")).reported
    assert links(ledger, model.id("c")) == {("isContainedIn", model.id("ground floor"))}


def test_the_models_of_two_trades_share_a_storey_and_leave_each_other_alone(model, ledger):
    ledger.imports.load(model("walls.ifc", walls("a", "b", "c")))
    plan = ledger.imports.plan(model("ducts.ifc", walls("x"), storey="level 0"))
    (revision,) = plan.revisions
    assert (revision.is_new, names_of(revision.added), revision.shared) == (True, ["x"], 2)
    assert any("belong to another design" in each for each in plan.losses)
    ledger.imports.run(plan)
    assert ledger.twins.get(model.id("ground floor")).reported["name"] == "ground floor"
    assert links(ledger, model.id("x")) == {("isContainedIn", model.id("ground floor"))}
    assert not ledger.imports.plan("walls.ifc", "ducts.ifc").new.total


def test_another_building_in_a_file_of_the_same_name_removes_nothing(model, ledger):
    ledger.imports.load(model("model.ifc", walls("a", "b")))
    Path("model.ifc").write_text(ifc_text("another building", walls("a", "b")))
    (revision,) = ledger.imports.plan("model.ifc").revisions
    assert (revision.is_new, revision.removed) == (True, ())


def test_a_part_of_a_design_is_taken_for_a_revision_only_if_the_user_says_so(
    command, model, ledger
):
    ledger.imports.load(model("tower.ifc", walls(*"abcdefgh")))
    done = command("import", model("wing.ifc", walls("a")), "-y")
    assert "has 3 of the 10 elements of the design tower" in done.stderr
    assert "add --design tower" in done.stderr
    done = command("import", "wing.ifc", "--design", "tower", "--dry-run", "--json")
    assert len(json.loads(done.stdout)["plan"]["revisions"][0]["removed"]) == 7
    ledger.imports.load("wing.ifc", design="tower")
    assert not ledger.imports.plan("wing.ifc").new.total


def test_a_copy_under_another_name_is_no_revision_unless_the_user_says_so(model, ledger):
    ledger.imports.load(model("arc.ifc", walls(*"abcde")))
    copy = model("steel.ifc", walls(*"abcd", "x"))
    with pytest.raises(LedgerError, match=r"FILE_AMBIGUOUS.*6 of the 7 elements of the design arc"):
        ledger.imports.plan(copy)
    ledger.imports.load(copy, design="steel")
    for file, name in (("steel rev B.ifc", "steel"), ("ARC_2027-01.ifc", "arc")):
        assert ledger.imports.plan(model(file, walls(*"abcde", "x"))).revisions[0].name == name


def test_a_file_with_renewed_ids_does_not_begin_a_second_design_of_its_name(model, ledger):
    plan = ledger.imports.plan(model("mill.ifc", walls("a", "b")))
    ledger.imports.run(plan)
    with pytest.raises(LedgerError, match="FILE_AMBIGUOUS"):
        ledger.imports.plan(model("mill.ifc", walls("x", "y")))
    Path("mill.ifc").write_text(ifc_text("renewed", walls("a", "b")))
    with pytest.raises(LedgerError, match=r"FILE_AMBIGUOUS.*0 of the 4"):
        ledger.imports.plan("mill.ifc", design="mill")
    (revision,) = ledger.imports.plan("mill.ifc", design=plan.revisions[0].design).revisions
    assert len(revision.removed) == 4


def test_an_older_export_does_not_revert_a_design_unasked(command, model, ledger):
    ledger.imports.load(model("loft.ifc", walls("a"), exported="2026-05-01T10:00:00+02:00"))
    older = model("loft.ifc", walls("a", width=100), exported="2026-05-01T07:00:00")
    error = command("import", older, "-y").stderr
    assert "exported at 2026-05-01T07:00:00, but the design loft has" in error
    assert "--on-conflict write" in error
    model("loft.ifc", walls("a", width=300), exported="2026-05-01T09:00:00Z")
    assert ledger.imports.load("loft.ifc").recorded.properties == 2


def test_skipping_a_refused_object_does_not_remove_it(model, ledger):
    path = Path(model("silo.ifc", walls("a", "b", "c")))
    ledger.imports.load(path)
    path.write_text(path.read_text().replace(model.id("c"), "damaged"))
    with pytest.raises(LedgerError, match=r"lacks 1 element, .* may be in what is refused"):
        ledger.imports.load(path, skip_refused=True)


def test_an_element_passes_to_another_design_of_the_firm_that_still_has_it(model, ledger):
    ledger.imports.load(model("shell.ifc", walls("a", "b", "c", "d"), upstairs="d"))
    ledger.imports.load(model("pipes.ifc", walls("x", "y"), upstairs="y"))
    plan = ledger.imports.plan(model("shell.ifc", walls("a", "b", "c")))
    assert names_of(plan.revisions[0].removed) == ["d"]
    assert f"first floor ({model.id('first floor')}): the design pipes still has it" in str(plan)
    ledger.imports.run(plan)
    assert not ledger.imports.plan("shell.ifc").new.total
    (revision,) = ledger.imports.plan(model("pipes.ifc", walls("x", "y"))).revisions
    assert names_of(revision.removed) == ["first floor"]


def test_an_element_may_move_between_two_files_of_one_import(model, ledger):
    ledger.imports.load(model("east.ifc", walls(*"abcd")), model("west.ifc", walls(*"wxyz")))
    files = model("east.ifc", walls(*"abc")), model("west.ifc", walls(*"wxyz", "d", width=300))
    assert ledger.imports.load(*files).recorded.removed_twins == 0
    assert ledger.twins.get(model.id("d")).reported["ifc/sets/Wall/Width"] == 300
    assert not ledger.imports.plan(*files).new.total


def test_an_element_stays_as_long_as_the_design_of_another_firm_has_it(model, ledger, layout):
    ledger.imports.load(model("frame.ifc", walls("a", "b", "c", "d"), upstairs="d"))
    identity = layout.identity(f"{layout.members[1]}/admin")
    with connect_sync(profile=layout.profile, identity=identity) as other:
        other.imports.load(model("wires.ifc", walls("x", "y"), upstairs="y"))
        assert ledger.imports.load(model("frame.ifc", walls(*"abc"))).recorded.removed_twins == 1
        assert not other.imports.plan("wires.ifc").new.total
        other.imports.load(model("wires.ifc", walls("x", "y")))
        assert ledger.imports.load("frame.ifc").recorded.removed_twins == 1
        plan = other.imports.plan(model("wires.ifc", walls("x", "y", "z"), upstairs="y"))
        assert [each.code for each in plan.warnings] == ["ELEMENT_REMOVED"]
        other.imports.run(plan)
    ledger.imports.load("frame.ifc")
    assert "ifc/removed" not in ledger.twins.get(model.id("first floor")).reported


def test_an_operator_removes_no_element_since_a_hidden_design_may_have_it(
    command, model, ledger, layout
):
    command("identity", "add", operator := f"{layout.members[0]}/drafter", "--role", "operator")
    ledger.imports.load(model("deck.ifc", walls(*"abcd"), upstairs="d"))
    other = f"{layout.members[1]}/admin"
    command("import", model("vents.ifc", walls("x", "y"), upstairs="y"), "-y", "--as", other)
    model("deck.ifc", walls(*"abc", width=300))
    text = command("import", "deck.ifc", "-y", "--as", operator, "--on-conflict", "write").stdout
    assert "3 changed, 0 removed, 2 kept" in text
    assert "2 elements that deck.ifc lacks cannot be marked as removed" in text
    assert links(ledger, model.id("first floor")) == {("isPartOf", model.id("project"))}
    assert "nothing to record" in command("import", "deck.ifc", "-y", "--as", operator).stdout
    (revision,) = ledger.imports.plan("deck.ifc").revisions
    assert (names_of(revision.removed), names_of(revision.kept)) == (["d"], ["first floor"])
    command("import", model("deck.ifc", walls(*"ab", width=300)), "-y", "--as", operator)
    assert ledger.twins.get(revision.design).reported["elements"] == 4
    command("import", model("deck_v5.ifc", walls(*"ac", width=300)), "-y", "--as", operator)
    assert ledger.twins.get(revision.design).reported["file"] == "deck_v5.ifc"


def test_a_file_that_has_a_kept_element_again_becomes_the_latest(command, model, ledger, layout):
    command("identity", "add", operator := f"{layout.members[0]}/planner", "--role", "operator")
    for number, names in enumerate(["abcd", "abc", "abcd"], 1):
        path = model(f"barn_v{number}.ifc", walls(*names), exported=f"2026-05-0{number}T10:00:00")
        command("import", path, "-y", "--as", operator)
    with pytest.raises(LedgerError, match=r"IMPORT_CONFLICT.* has barn_v3\.ifc"):
        ledger.imports.load("barn_v2.ifc")
    assert not ledger.imports.plan("barn_v3.ifc").new.total


def test_a_design_keeps_its_hold_on_an_element_that_its_operator_cannot_see(
    command, model, ledger, layout
):
    firm = layout.members[1]
    command("identity", "add", f"{firm}/fitter", "--role", "operator")
    ledger.imports.load(model("core.ifc", walls(*"abcd"), upstairs="d"))
    command("import", model("taps.ifc", walls(*"xy"), upstairs="y"), "-y", "--as", f"{firm}/admin")
    options = "-y", "--design", "taps", "--skip-refused", "--as", f"{firm}/fitter"
    command("import", model("taps.ifc", walls(*"xy", width=300), upstairs="y"), *options)
    assert ledger.twins.get(model.id("x")).reported["ifc/sets/Wall/Width"] == 300
    (revision,) = ledger.imports.plan(model("core.ifc", walls(*"abc"))).revisions
    assert names_of(revision.removed) == ["d"]


def test_an_import_that_stopped_at_hidden_elements_does_not_take_the_place_of_their_design(
    command, model, ledger, layout
):
    command("identity", "add", operator := f"{layout.members[1]}/clerk", "--role", "operator")
    ledger.imports.load(model("inn.ifc", walls(*"abc")))
    revised = model("inn_v2.ifc", walls(*"ab"))
    assert "TWIN_EXISTS" in command("import", revised, "-y", "--as", operator).stderr
    assert ledger.imports.plan(revised).revisions[0].name == "inn"


def test_a_plan_removes_no_element_that_another_design_has_gained_since(
    model, ledger, monkeypatch, tmp_path
):
    ledger.imports.load(model("roof.ifc", walls(*"abcd"), upstairs="d"))
    plan = ledger.imports.plan(model("roof.ifc", walls(*"abc")))
    with monkeypatch.context() as elsewhere:
        elsewhere.setenv("XDG_STATE_HOME", str(tmp_path))
        ledger.imports.load(model("gutters.ifc", walls("x", "y"), upstairs="y"))
    assert ledger.imports.run(plan).recorded.removed_twins == 1


@pytest.mark.parametrize("is_one_import", [True, False])
def test_an_element_that_passes_to_another_design_leaves_its_former_storey(
    model, ledger, is_one_import
):
    ledger.imports.load(model("old.ifc", walls(*"abcd"), upstairs="cd"))
    files = [model("annex.ifc", walls(*"wxyzd")), model("old.ifc", walls(*"abc"), upstairs="c")]
    for each in [files] if is_one_import else [files[:1], files[1:], files[:1]]:
        ledger.imports.run(ledger.imports.plan(*each))
    assert links(ledger, model.id("d")) == {("isContainedIn", model.id("ground floor"))}


def test_an_element_passes_to_its_members_design_with_the_relationships_that_this_has_too(
    command, model, ledger, layout
):
    ledger.imports.load(model("hull.ifc", walls(*"abcd"), upstairs="d"))
    other = f"{layout.members[1]}/admin"
    command("import", model("air.ifc", walls(*"uv"), upstairs="v"), "-y", "--as", other)
    ledger.imports.load(model("water.ifc", walls(*"xy"), upstairs="y"))
    ledger.imports.load(model("hull.ifc", walls(*"abc")))
    storey = ledger.twins.get(model.id("first floor"))
    assert storey.reported["ifc/design"].startswith("design-water-")
    assert links(ledger, storey.id) == {("isPartOf", model.id("project"))}


def turtle(file, name, namespace, *lines):
    brick = "@prefix b: <https://brickschema.org/schema/Brick#> ."
    return file(f"@prefix : <{namespace}> .", brick, *lines, name=name)


PLANT = ":AHU a b:AHU .", ":T a b:Sensor .", ":AHU b:hasPoint :T .", ":T b:value 1 ."


def test_turtle_removes_nothing_unasked_since_it_may_be_cut_short(file, ledger):
    write = partial(turtle, file, "plant.ttl", "urn:acme:plant#")
    ledger.imports.load(write(*PLANT, ":Fan a b:Fan ."))
    for count, lost in ((4, "1 element of"), (3, "1 value of"), (2, "1 relationship")):
        with pytest.raises(LedgerError, match=f"IMPORT_CONFLICT.*{lost}.*cut short"):
            ledger.imports.load(write(*PLANT[:count]))
    assert ledger.imports.load(write(*PLANT, ":Fan a b:Pump .")).recorded.properties == 2
    assert ledger.imports.load(write(*PLANT), on_conflict="write").recorded.removed_twins == 1


def test_a_value_that_leaves_a_list_is_a_removal_and_one_that_joins_it_is_none(file, ledger):
    write = partial(turtle, file, "tags.ttl", "urn:acme:tags#", *PLANT)
    lines = ":T b:ref [ b:id 1 ] .", ":T b:ref [ b:id 2 ] .", ":T b:tag 1 .", ":T b:tag 2 ."
    ledger.imports.load(write(lines[0]))
    ledger.imports.load(write(*lines))
    with pytest.raises(LedgerError, match="lacks 1 value of"):
        ledger.imports.load(write(*lines[:3]))


@pytest.mark.parametrize("rest", [":T b:tag 1, 2 .", ":T b:tag 1, 3 . _:b b:port 7 ."])
def test_a_list_that_keeps_its_length_may_lose_a_value_too(file, ledger, rest):
    name = f"ports{len(rest)}"
    items = ":T b:ref _:a, _:b . _:a b:id 1 . _:b b:id 2 ."
    write = partial(turtle, file, f"{name}.ttl", f"urn:acme:{name}#", *PLANT, items)
    ledger.imports.load(write(":T b:tag 1, 2 . _:b b:port 7 ."))
    with pytest.raises(LedgerError, match="lacks 1 value of"):
        ledger.imports.load(write(rest))


@pytest.mark.parametrize(
    ("name", "stored", "stated", "count"),
    [
        ("bare", "_:a . _:a b:id 1 ; b:port 7", "_:a", "2 values"),
        ("text", "[ b:id 1 ; b:port 7 ]", "1", "2 values"),
        ("single", "[ b:id 1 ], [ b:id 2 ]", "[ b:id 1 ]", "1 value"),
        ("equal", "[ b:id 1 ; b:port 1 ]", "[ b:id 1 ], [ b:id 2 ]", "1 value"),
        ("empty", "[]", "[ b:id 1 ]", ""),
        ("odd", "[ :größe%20 1 ]", "[ :größe%20 1 ], [ :größe%20 2 ]", ""),
    ],
)
def test_the_values_that_a_blank_node_loses_are_counted(file, ledger, name, stored, stated, count):
    write = partial(turtle, file, f"{name}.ttl", f"urn:acme:{name}#", *PLANT)
    ledger.imports.load(write(f":T b:ref {stored} ."))
    with pytest.raises(LedgerError, match=f"lacks {count} of") if count else nullcontext():
        ledger.imports.load(write(f":T b:ref {stated} ."))


def test_turtle_asks_before_it_gives_up_a_shared_entity_and_asks_only_once(
    command, file, ledger, layout
):
    write = partial(turtle, file, "yard.ttl", "urn:acme:yard#", *PLANT)
    ledger.imports.load(write(fan := ":Fan a b:Fan ."))
    theirs = partial(turtle, file, "power.ttl", "urn:acme:yard#", ":M a b:Meter .", ":N a b:M .")
    options = "-y", "--design", "power", "--as", f"{layout.members[1]}/admin"
    command("import", theirs(fan), *options)
    assert "lacks 1 element of" in command("import", theirs(), *options).stderr
    ledger.imports.load(write())
    assert ledger.imports.load(write(":Pump a b:Pump .")).recorded.twins == 1


def test_turtle_asks_before_an_entity_passes_to_another_design(file, ledger):
    write = partial(turtle, file, "shed.ttl", "urn:acme:shed#", *PLANT)
    ledger.imports.load(write(fan := ":Fan a b:Fan ."))
    ledger.imports.load(turtle(file, "fans.ttl", "urn:acme:shed#", fan), design="fans")
    with pytest.raises(LedgerError, match="lacks 1 element of"):
        ledger.imports.load(write())


def test_two_buildings_in_one_placeholder_namespace_are_kept_apart(file, ledger):
    namespace, others = "http://example.com/building#", [f":V{it} a b:VAV ." for it in range(9)]
    first = turtle(file, "north.ttl", namespace, *PLANT)
    second = turtle(file, "south.ttl", namespace, *PLANT, *others)
    with pytest.raises(LedgerError, match="placeholder namespace"):
        ledger.imports.plan(first, second)
    ledger.imports.load(first)
    assert not ledger.imports.plan(first).new.total
    with pytest.raises(LedgerError, match="placeholder namespace"):
        ledger.imports.plan(second, design="south")
    turtle(file, first, namespace, *PLANT[:3], ":T b:value 2 .")
    with pytest.raises(LedgerError, match="FILE_AMBIGUOUS"):
        ledger.imports.plan(first)
    assert names_of(ledger.imports.plan(first, design="north").revisions[0].changed) == ["T"]


def test_brick_models_that_share_an_entity_are_one_building_only_if_the_user_says_so(file, ledger):
    ledger.imports.load(turtle(file, "air.ttl", "urn:acme:depot#", *PLANT, ":A a b:Fan ."))
    second = turtle(file, "meters.ttl", "urn:acme:depot#", PLANT[0], ":M a b:Meter .", ":N a b:M .")
    with pytest.raises(LedgerError, match="FILE_AMBIGUOUS"):
        ledger.imports.plan(second)
    assert ledger.imports.plan(second, design="meters").revisions[0].shared == 1


def test_the_readers_of_a_revision_get_the_right_to_read_and_keep_theirs(model, ledger, layout):
    plan = ledger.imports.plan(model("byre.ifc", walls("a")))
    ledger.imports.run(plan)
    design, reader = plan.revisions[0].design, f"member:{layout.members[1]}"
    ledger.access.grant(design, reader, [Permission.RELATE])
    ledger.imports.load(model("byre.ifc", walls("a", width=300)), attach_for=[reader])
    rights = [(it.path, it.permissions) for it in ledger.access.policy(design).rules]
    assert rights == [("", Permission.RELATE), ("file/model.ifc", Permission.READ)]


def test_a_list_of_twins_shows_the_names_of_elements(command, model, ledger):
    ledger.imports.load(model("kiosk.ifc", walls("counter")))
    listing = "twin", "list", "--prefix", model.id("counter"), "--show"
    assert command(*listing, "name").stdout.split()[-1] == '"counter"'
    assert command(*listing, "absent").stdout.split()[-1] == "-"
    assert json.loads(command(*listing, "name", "--json").stdout)["twins"][0]["value"] == "counter"


def test_a_value_may_gain_a_unit_and_lose_it_again(model, ledger):
    plain = Path(model("hut.ifc", walls("a"))).read_text()
    with_unit = plain.replace("IFCINTEGER(200),$", "IFCLENGTHMEASURE(2.),#99").replace(
        "DATA;", "DATA;\n#99=IFCSIUNIT(*,.LENGTHUNIT.,$,.METRE.);"
    )
    for text, path in ((plain, "Width"), (with_unit, "Width/m"), (plain, "Width")):
        Path("hut.ifc").write_text(text)
        ledger.imports.load("hut.ifc", on_conflict="write")
        values = ledger.twins.get(model.id("a")).reported
        assert [each for each in values if "Width" in each] == [f"ifc/sets/Wall/{path}"]


def test_two_versions_in_one_import_are_refused(model, ledger):
    with pytest.raises(LedgerError, match="would be one design"):
        ledger.imports.plan(model("v1.ifc", walls("a", "b")), model("v2.ifc", walls("a", "b", "c")))


def test_the_elements_of_an_interrupted_import_can_be_removed(model, ledger, monkeypatch):
    send_graph = delivery.Delivery.send_graph

    async def stop_half_way(self, comparison):
        comparison.changes.clear()
        await send_graph(self, comparison)
        raise LedgerError(Code.OVERLOADED)

    monkeypatch.setattr(delivery.Delivery, "send_graph", stop_half_way)
    with pytest.raises(LedgerError, match="IMPORT_INCOMPLETE"):
        ledger.imports.load(model("hall.ifc", walls("a", "b", "c")))
    monkeypatch.setattr(delivery.Delivery, "send_graph", send_graph)
    assert ledger.imports.load(model("hall.ifc", walls("a", "b"))).recorded.removed_twins == 1
    assert links(ledger, model.id("a")) == {("isContainedIn", model.id("ground floor"))}


def test_another_firm_revises_only_with_the_right_and_the_history_names_it(model, ledger, layout):
    plan = ledger.imports.plan(model("shed.ifc", walls("a", "b")))
    ledger.imports.run(plan)
    revised = model("shed.ifc", walls("a") | walls("b", width=300))
    identity = layout.identity(f"{layout.members[1]}/admin")
    with connect_sync(profile=layout.profile, identity=identity) as other:
        with pytest.raises(LedgerError, match="IMPORT_REFUSED"):
            other.imports.load(revised)
        for twin_id in (plan.revisions[0].design, model.id("b")):
            ledger.access.grant(twin_id, f"member:{layout.members[1]}", [Permission.WRITE])
        other.imports.load(revised)
        *_, last = other.twins.history(model.id("b"))
    assert last.origin.authors == (identity.name,)


def test_a_storey_takes_more_elements_than_relationships_through_groups(model, ledger):
    many = [str(each) for each in range(1_100)]
    plan = ledger.imports.plan(model("big.ifc", walls(*many)))
    assert not plan.refusals
    assert plan.accounts["relationships"].new == 1_101
    ledger.imports.run(plan)
    ((_, group),) = links(ledger, model.id("0"))
    assert links(ledger, group) == {("isContainedIn", model.id("ground floor"))}
    plan = ledger.imports.plan(model("big.ifc", walls(*many[1:], "new")))
    assert (plan.new.twins, plan.new.relationships, plan.new.removed_relationships) == (1, 1, 1)
    assert plan.revisions[0].changed == ()


def test_the_file_is_attached_once_and_an_outdated_one_is_named(command, model, ledger, layout):
    reader = f"member:{layout.members[1]}"
    content = Path(model("barn.ifc", walls("a", "b"))).read_bytes()
    Path("barn.ifc.gz").write_bytes(gzip.compress(content))
    assert "1 file" in command("import", "barn.ifc.gz", "--attach-for", reader, "-y").stdout
    plan = ledger.imports.plan("barn.ifc", attach_for=[reader])
    assert (plan.new.total, plan.present.files) == (0, 1)
    assert [it.subject.text for it in ledger.access.policy(plan.revisions[0].design).rules] == [
        reader
    ]
    ledger.content.fetch(plan.revisions[0].design, "model.ifc", "fetched.ifc")
    assert Path("fetched.ifc").read_bytes() == content
    model("barn.ifc", walls("a", "b", width=300))
    assert [it.code for it in ledger.imports.plan("barn.ifc").warnings] == ["ATTACHMENT_OUTDATED"]
    assert ledger.imports.plan("barn.ifc", attach_for=[reader]).new.files == 1


def test_a_package_of_models_is_read_without_its_other_files(model, ledger):
    with zipfile.ZipFile("site.ifczip", "w") as package:
        package.write(model("walls.ifc", walls("a", "b", "c")))
        package.write(model("ducts.ifc", walls("x", "y", "z")))
        package.writestr("README.md", "Two models.")
    plan = ledger.imports.plan("site.ifczip")
    assert [(it.name, len(it.added)) for it in plan.revisions] == [("ducts", 5), ("walls", 3)]
    assert any("README.md" in each for each in plan.losses)


@pytest.mark.parametrize(
    "option", [("--design", "x"), ("--attach-for", "everyone"), ("--party", "a=b")]
)
def test_an_option_of_another_format_is_refused(command, file, option):
    done = command("import", file("Tag,size", "t,1"), "--id", "Tag", *option, "-y")
    assert f"{option[0]} " in done.stderr
    assert "BAD_REQUEST" in done.stderr
