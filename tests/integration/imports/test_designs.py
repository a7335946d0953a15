"""A revised building model changes only what differs, and the plan says what that is."""

import gzip
import json
import zipfile
from pathlib import Path

import pytest

from tests.support.exchange.designs import guid, ifc_text
from twinledger.client import Code, LedgerError, Permission, connect_sync, operations
from twinledger.client.importing import delivery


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
    ledger.twins.create("sensor")
    ledger.submit(
        operations.update_twin(model.id("f"), set={"built": True}),
        operations.relate(model.id("f"), "isContainedIn", "sensor"),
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
    assert ("isContainedIn", "sensor") in links(ledger, kept.id)
    assert links(ledger, model.id("d")) == {("isContainedIn", model.id("first floor"))}
    assert ledger.twins.get(model.id("c")).reported["ifc/removed"] is True
    assert not links(ledger, model.id("c"))
    assert "There is nothing to record." in command("import", "house_v2.ifc", "-y").stdout

    (back,) = ledger.imports.plan("house.ifc").revisions
    assert (names_of(back.added), names_of(back.removed)) == (["c"], ["first floor", "g"])
    ledger.imports.load("house.ifc")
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
    (revision,) = ledger.imports.plan(model("model.ifc", walls("x", "y"))).revisions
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
        ledger.imports.load("hut.ifc")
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
