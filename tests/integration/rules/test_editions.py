"""The edition that a rule's text gets, on a ledger before and after the vote for protocol 2."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cli.user import User
from tests.support.ledger.refusals import refused
from tests.support.mirror.followed import node_in
from twinledger import testing
from twinledger.client import (
    Code,
    Identity,
    InvalidRule,
    LedgerError,
    SyncLedger,
    connect,
    connect_sync,
)
from twinledger.core.twins.rules.printing import print_rule
from twinledger.devnet.upgrading import vote_for_newest

PUMP, PIPE = "dtmi:utility:Pump;1", "dtmi:utility:Pipe;1"
FEEDS = {"@type": "Relationship", "name": "feeds", "target": PIPE, "maxMultiplicity": 1}
CONTENTS = {
    PIPE: [{"@type": "Telemetry", "name": "flow", "schema": "double"}],
    PUMP: [{"@type": "Telemetry", "name": "speed", "schema": "double"}, FEEDS],
}
OLD = f'rule old for model "{PUMP}" when speed > 9 at most once in 1h then raise fast'
PHOTO = 'rule photo for model "Repair" require !has(before.size) || before.size > 0'
SILENT = f'rule quiet for model "{PUMP}" when silent(speed) for 1h then raise offline'


@dataclass(frozen=True)
class World:
    folder: Path
    ledger: SyncLedger
    refusal: str
    """The output of adding `SILENT` under protocol 1."""

    def type(self, command: str, text: str, *words: str) -> str:
        (self.folder / "a.rule").write_text(text)
        profile = self.folder / "profile.toml"
        return User().type("rule", command, self.folder / "a.rule", *words, "--profile", profile)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    """A ledger that got `OLD` and `PHOTO` under protocol 1, and is now under protocol 2."""
    folder = tmp_path_factory.mktemp("editions")
    profile, file = folder / "profile.toml", folder / "silent.rule"
    head = {"@context": "dtmi:dtdl:context;3", "@type": "Interface"}
    models = [head | {"@id": key, "contents": each} for key, each in CONTENTS.items()]
    (folder / "models.json").write_text(json.dumps(models))
    file.write_text(SILENT)

    async def vote() -> None:
        async with connect(profile=profile, identity=admin) as ledger:
            await vote_for_newest([ledger])

    with node_in(folder) as node:
        admin = Identity(node.admin.identity, node.key)
        with connect_sync(profile=profile, identity=admin) as ledger:
            ledger.models.add(folder / "models.json")
            assert not ledger.rules.add(OLD).checked.notes
            ledger.twins.create("repair-1", model="Repair", set={"before": {"size": 3}})
            ledger.rules.add(PHOTO)
            with refused(Code.PROTOCOL_TOO_OLD):
                ledger.rules.check(SILENT)
            refusal = User().fail("PROTOCOL_TOO_OLD", "rule", "add", file, "--profile", profile)
            asyncio.run(vote())
            ledger.catch_up()
            yield World(folder, ledger, refusal)


def test_under_protocol_1_the_second_edition_is_refused_with_the_next_step(world: World):
    assert "it needs protocol 2" in world.refusal
    assert "devnet up --protocol" in world.refusal


def test_under_protocol_2_a_text_without_an_edition_gets_the_second(world: World):
    text = OLD.replace("rule old", "rule new")
    assert "is of edition 2" in world.type("check", text, "--explain")
    assert "is of edition 2" in world.type("add", text, "--explain")
    assert "edition 2" in world.ledger.rules.get("new").text
    again = json.loads(world.type("add", text, "--json"))
    assert (again["id"], again["added"]) == ("utility/new@1", False)
    first = world.ledger.rules.check(text.replace(" when", " edition 1 when"))
    assert (first.definition.HasField("second"), first.notes) == (False, ())
    assert world.ledger.rules.check(first.text).definition == first.definition


def test_a_text_that_release_1_0_read_otherwise_is_told_how_to_keep_that_meaning(world: World):
    same = OLD.replace("rule old", "rule same")
    assert 'write "edition 1"' in world.type("add", same, "--explain")
    assert "edition 1" not in " ".join(world.ledger.rules.check(SILENT).notes)


def test_adding_the_text_of_a_version_of_the_first_edition_changes_nothing(world: World):
    assert not world.ledger.rules.add(PHOTO).added
    output = world.type("add", OLD)
    assert "utility/old@1 is on the ledger already" in output
    assert 'write "edition 2"' in output
    assert "edition 2" not in world.type("add", OLD.replace(" when", " edition 1 when"))
    newer = world.ledger.rules.add(OLD.replace(" when", " edition 2 when"))
    assert (newer.id, newer.checked.definition.HasField("second")) == ("utility/old@2", True)


def test_bare_names_are_resolved_by_the_models_of_both_twins(world: World):
    condition = "silent(speed) && related(feeds).flow > speed for 1h"
    text = f'rule a for model "{PUMP}" when {condition} then raise up(before.speed)'
    assert print_rule(world.ledger.rules.check(text).definition).splitlines()[3:] == [
        "when silent(telemetry.speed) && related(feeds).telemetry.flow > telemetry.speed for 1h",
        "then",
        "  raise up(before.telemetry.speed)",
    ]
    with pytest.raises(InvalidRule, match="did you mean feeds"):
        world.ledger.rules.check(text.replace("(feeds)", "(feed)"))


def test_before_is_a_property_where_the_twins_of_a_label_have_one(world: World):
    text = PHOTO.replace("photo", "picture")
    assert "reported.before.size" in world.ledger.rules.check(text).text
    world.ledger.twins.create("scratch-1", model="Scratch", set={"size": 3})
    assert (
        "before.reported.size" in world.ledger.rules.check(text.replace("Repair", "Scratch")).text
    )


def test_before_is_refused_where_it_may_be_a_property_that_no_twin_has_yet(world: World):
    with pytest.raises(InvalidRule, match=r"or before\.reported\.size .* reported\.before\.size"):
        world.ledger.rules.add(PHOTO.replace("photo", "dent").replace("Repair", "Dent"))


def test_the_printed_text_of_a_stored_rule_gives_the_same_rule_under_another_name(world: World):
    stored = world.ledger.rules.get("photo")
    copy = world.ledger.rules.add(stored.text.replace("rule photo", "rule copy")).checked.definition
    copy.name = "photo"
    assert copy == stored.definition


def test_parties_under_protocol_2_need_the_vote_or_the_words_that_opt_out():
    text = 'rule pact for model "Box" ends only with utility when telemetry.t > 8 then raise warm'
    with testing.TestLedger(["utility"], protocol=2) as site:
        rules = site.client("utility").rules
        with pytest.raises(LedgerError, match=r'"protects nothing".*--protocol 3') as raised:
            rules.add(text)
        assert raised.value.code is Code.PROTOCOL_TOO_OLD
        assert rules.add(text.replace(" when", " protects nothing when")).added
        assert not rules.add(rules.get("pact").text).added


def test_adding_warns_of_what_only_the_ledger_shows(world: World):
    world.ledger.rules.add('rule heat for model "Fan" derive heat = telemetry.t')
    output = world.type("add", 'rule hot for model "Fan" when reported.heat > 8 then raise a')
    assert output.count("the rule heat derives reported.heat only from the last sample") == 1
    with pytest.raises(InvalidRule, match="did you mean utility"):
        world.ledger.rules.add('rule a for model "Fan" ends only with utilty require true')
