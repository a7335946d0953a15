"""Simulations and migrations on a real node, through the SDK and the command line."""

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import pytest
from click.testing import CliRunner, Result

from tests.support.execution.ruling import adopted, definition
from tests.support.ledger.refusals import refused
from tests.support.nodes.single_node import SingleNode
from tests.support.twins.build import command, model, prop, relationship, telemetry
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    DoesNotFit,
    Effect,
    Identity,
    LedgerError,
    LedgerWarning,
    Operation,
    Permission,
    Profile,
    Rejected,
    Role,
    Simulation,
    SyncLedger,
    Timestamp,
    TransactionReceipt,
    Value,
    connect_sync,
)
from twinledger.client import operations as op
from twinledger.client.plans.writer import Writer
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.server.calls import readers
from twinledger.server.services import simulating

OPERATOR = "utility/operator"
LIMITS = Limits(max_operations=2000, max_relationships=3)
FAN, DUCT = "dtmi:utility:Fan;2", "dtmi:utility:Duct;1"
MODELS = (
    model(DUCT),
    model(
        FAN,
        prop("speed", "double"),
        prop("serial", "string"),
        prop("note", "string"),
        relationship("feeds", DUCT, most=1),
    ),
)


@dataclass(frozen=True)
class World:
    """One node, with its admin, an operator, and the admin's profile for the command line."""

    admin: SyncLedger
    operator: SyncLedger
    profile: Path

    def run(self, *arguments: str, text: str | None = None) -> Result:
        words = [*arguments, "--profile", str(self.profile)]
        return CliRunner().invoke(root, words, input=text, catch_exceptions=False)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("what-if")
    with SingleNode(folder, limits=LIMITS) as node, ExitStack() as clients:
        profile = Profile.of_genesis(node.genesis)
        identities = Identity(node.admin.identity, node.key), Identity.generate(OPERATOR)
        identities[0].save(folder / "admin.key")
        (folder / "profile.toml").write_text('key = "admin.key"\n' + profile.to_toml())
        admin = clients.enter_context(connect_sync(profile=profile, identity=identities[0]))
        admin.identities.admit(OPERATOR, identities[1].public_key, Role.OPERATOR)
        admin.submit(*map(op.register_model, MODELS), op.create_twin("duct", model=DUCT))
        operator = clients.enter_context(connect_sync(profile=profile, identity=identities[1]))
        yield World(admin, operator, folder / "profile.toml")


def hide(twin_id: str, path: str = "") -> Operation:
    """Takes the operator's right to read, and leaves its right to write."""
    rule = op.rule(f"identity:{OPERATOR}", [Permission.READ], path=path, effect=Effect.REVOKE)
    return op.put_rule(twin_id, rule)


def error_of(ledger: SyncLedger, *operations: Operation) -> str:
    with pytest.raises(LedgerError) as raised:
        ledger.simulate(*operations)
    return raised.value.summary


@pytest.mark.parametrize("part", ["_transaction", "_twins"], ids=["executing", "rendering"])
def test_a_simulation_that_takes_too_long_is_ended(world: World, part: str) -> None:
    original, twin_id = getattr(simulating, part), f"slow{part}"
    world.admin.twins.create(twin_id, set={"flow": 1})

    def use_up_the_time(*arguments: object) -> object:
        result = original(*arguments)
        readers.take_at_most(-1)
        return result

    with patch.object(simulating, part, use_up_the_time), refused(Code.ANSWER_TOO_LARGE):
        world.admin.simulate(hide(twin_id))
    assert world.admin.simulate(hide(twin_id)).receipt.committed


def test_a_simulation_foretells_the_transaction_and_changes_nothing(world: World) -> None:
    ledger = world.operator
    ledger.twins.create("pump-1", set={"flow": 1.5, "starts": 1, "note": "new"})
    operations = (
        op.create_twin("tank-1", set={"level": 2}),
        op.update_twin("pump-1", set={"flow": 2}, increment={"starts": 1}, delete=["note"]),
        op.relate("pump-1", "feeds", "tank-1"),
    )
    before = ledger.twins.get("pump-1")
    simulation = ledger.simulate(*operations)
    assert ledger.linearize() == before.height == simulation.receipt.height - 1
    assert ledger.twins.get("pump-1") == before
    assert [(each.key, each.before, each.after) for each in simulation.differences["pump-1"]] == [
        ("relationship/feeds/tank-1", None, True),
        ("reported/flow", 1.5, 2.0),
        ("reported/note", "new", None),
        ("reported/starts", 1, 2),
    ]
    assert ledger.submit(*operations).events == simulation.receipt.events
    for twin_id, foretold in simulation.twins.items():
        twin = ledger.twins.get(twin_id)
        assert (twin.version, repr(twin.reported)) == (foretold.version, repr(foretold.reported))


def test_a_simulation_is_rejected_in_the_words_of_the_transaction(world: World) -> None:
    operations = (op.create_twin("pump-2"), op.update_twin("pump-2", delete=["flow"]))
    with pytest.raises(Rejected) as real:
        world.operator.submit(*operations)
    assert error_of(world.operator, *operations) == real.value.summary


def test_a_simulation_has_the_limits_of_a_transaction(world: World) -> None:
    with refused(Code.NO_OPERATIONS):
        world.admin.simulate()
    with refused(Code.TOO_LARGE, "of 262144 bytes"):
        world.admin.simulate(op.create_twin("big", set={"text": "x" * 300_000}))
    with refused(Code.TOO_LARGE, "hard limit"):
        world.admin.simulate(op.create_twin("big", set={"text": "x" * 2_000_000}))
    with refused(Code.TOO_LARGE, "work of"):
        world.admin.simulate(*[hide("pump")] * 2000)
    many = [op.create_twin(f"many-{number}", set={"a": 1, "b": 2}) for number in range(1000)]
    assert len(world.admin.simulate(*many).twins) == 1000


def test_an_increment_reveals_nothing_about_a_value_that_may_only_be_written(world: World) -> None:
    values: dict[str, Value] = {"small": 1, "large": 2**63 - 1, "text": "a", "absent": None}
    errors = set[str]()
    for name, price in values.items():
        properties = {} if price is None else {"price": price}
        world.admin.submit(op.create_twin(name, set=properties), hide(name, "reported/price"))
        error = error_of(world.operator, op.update_twin(name, increment={"price": 1}))
        errors.add(error.replace(name, "ID"))
    (error,) = errors
    assert "must be allowed to read all of it" in error


def test_a_simulated_rule_does_not_open_what_the_caller_may_not_read_now(world: World) -> None:
    keeps = op.rule(f"identity:{OPERATOR}", [Permission.ADMINISTER])
    world.admin.submit(
        op.create_twin("safe", set={"code": 7}),
        op.put_rule("safe", keeps),
        hide("safe", "reported/code"),
    )
    opens = op.delete_rule(
        "safe", f"identity:{OPERATOR}", path="reported/code", effect=Effect.REVOKE
    )
    assert "must be allowed to read all of it" in error_of(world.operator, opens)


def test_a_hidden_twin_is_simulated_like_one_that_does_not_exist(world: World) -> None:
    world.admin.submit(op.create_twin("vault", set={"gold/bars": 7}), hide("vault"))
    world.operator.twins.create("door")
    for name in ("vault", "never"):
        for operation in (op.update_twin(name, set={"a": 1}), op.relate("door", "opens", name)):
            error = error_of(world.operator, operation)
            assert error == f"TWIN_NOT_FOUND: There is no such twin: {name}."
        simulation = world.operator.simulate(op.create_twin(name, set={"gold": 1}))
        assert simulation.twins[name].reported == {"gold": 1}
        assert {each.kind for each in simulation.differences[name]} == {"added"}


def test_relationships_from_hidden_twins_cannot_be_counted(world: World) -> None:
    spies = [op.relate("spy", f"watches{number}", "square") for number in range(3)]
    twins = map(op.create_twin, ("square", "spy", "tourist"))
    world.admin.submit(*twins, *spies, hide("spy"), hide("square", "reported/a"))
    visit = op.relate("tourist", "visits", "square")
    assert error_of(world.admin, visit).startswith("TOO_MANY_RELATIONSHIPS")
    assert list(world.operator.simulate(visit).twins) == ["tourist"]


def test_only_those_who_read_everything_may_name_co_authors(world: World) -> None:
    parties = ["identity:utility/admin", f"identity:{OPERATOR}"]
    world.admin.twins.create("valve")
    world.admin.access.sign_off("valve", 2, parties, [Permission.WRITE])
    change = op.update_twin("valve", set={"open": True})
    assert error_of(world.admin, change).startswith("SIGN_OFF_MISSING")
    (written,) = world.admin.simulate(change, co_authors=[OPERATOR]).twins["valve"].properties
    assert written.origin.authors == ("utility/admin", OPERATOR)
    with refused(Code.ACCESS_DENIED, "only admins and auditors"):
        world.operator.simulate(change, co_authors=["utility/admin"])
    with refused(Code.UNKNOWN_SIGNER, "utility/nobody"):
        world.admin.simulate(change, co_authors=["utility/nobody"])


@pytest.mark.filterwarnings("ignore:.*sign-off of valve")  # another test may have made it
def test_a_simulated_revocation_revokes_nobody(world: World) -> None:
    (event,) = world.admin.simulate(op.revoke_identity(OPERATOR)).receipt.events
    assert event.subject == OPERATOR
    assert world.operator.twins.create("still-here").committed


def test_a_dry_run_prints_the_differences_and_says_that_they_are_not_proven(world: World) -> None:
    world.admin.twins.create("fan", set={"speed": 1})
    line = json.dumps({"operation": "update", "twin": "fan", "set": {"speed": 2}})
    by_command = world.run("twin", "set", "fan", "speed=2", "--dry-run")
    by_file = world.run("tx", "submit", "-", "--dry-run", text=line)
    assert by_command.output == by_file.output
    assert "reported/speed  changed  1       2" in by_command.output
    assert "unproven" in by_command.output
    printed = json.loads(world.run("tx", "submit", "-", "--dry-run", "--json", text=line).stdout)
    assert printed["twins"]["fan"]["reported"] == {"speed": 2}
    assert printed["differences"]["fan"][0]["before"] == 1
    assert world.run("tx", "submit", "-", "--dry-run", text=f"{line}\n{line}").exit_code == 0
    assert world.run("twin", "set", "fan", "--delete", "a", "--dry-run").exit_code == 1
    assert world.admin.twins.get("fan").version == 1


def test_simulated_samples_and_commands_are_in_the_twin(world: World) -> None:
    ledger = world.operator
    ledger.twins.create("meter")
    simulation = ledger.simulate(
        op.record("meter", {"volume": [(ledger.now_us, 1.5)]}),
        op.send_command("meter", "reset", deadline=ledger.now_us + 600_000_000),
    )
    twin = simulation.twins["meter"]
    assert (twin.series[0].name, twin.commands[0].name) == ("volume", "reset")


def test_a_simulated_model_is_not_registered(world: World) -> None:
    draft = "dtmi:utility:Draft;1"
    for schema, value in (("double", 1.5), ("string", "a")):
        operations = (
            op.register_model(model(draft, prop("x", schema))),
            op.create_twin("draft", model=draft, set={"x": value}),
        )
        assert world.operator.simulate(*operations).twins["draft"].reported == {"x": value}
    assert world.operator.submit(*operations).committed


def misfitting(ledger: SyncLedger, twin_id: str) -> None:
    ledger.submit(
        op.create_twin(twin_id, set={"speed": 5, "serial": 17, "sped": 1}, desired={"speed": 2}),
        op.relate(twin_id, "feeds", twin_id),
        certified=True,
    )


@pytest.mark.parametrize("dry_run", [True, False])
def test_a_refused_migration_lists_all_that_does_not_fit(world: World, dry_run: bool) -> None:
    twin_id = f"fan-{dry_run}"
    misfitting(world.admin, twin_id)
    with pytest.raises(DoesNotFit) as raised:
        world.admin.twins.migrate(twin_id, FAN, set={"note": 1}, dry_run=dry_run)
    rules = {each.key: each.rule for each in raised.value.misfits}
    assert rules.pop(f"relationship/feeds/{twin_id}").startswith("feeds needs a twin whose model")
    assert rules == {
        "desired/speed": "speed is not writable, so it cannot have a desired value",
        "reported/note": "note must be a text, not this integer",
        "reported/serial": "serial must be a text, not this integer",
        "reported/sped": "sped is not defined (did you mean speed?)",
    }


def test_the_command_migrates_in_one_transaction_and_the_past_stays_readable(world: World) -> None:
    misfitting(world.admin, "fan-1")
    before = world.admin.twins.get("fan-1")
    listed = world.run("twin", "migrate", "fan-1", FAN, "--dry-run")
    assert (listed.exit_code, listed.stderr.count("\n    ")) == (1, 4)
    words = ["twin", "migrate", "fan-1", FAN, "serial=17", "--delete", "sped"]
    words += ["--delete-desired", "speed", "--unrelate", "feeds/fan-1"]
    assert "5.0" in world.run(*words, "--dry-run").stdout
    assert "TWIN_MIGRATED fan-1, version 4" in world.run(*words).stdout
    world.admin.linearize()
    after = world.admin.twins.get("fan-1")
    assert (after.model, repr(after.reported)) == (FAN, "{'serial': '17', 'speed': 5.0}")
    earlier = world.admin.twins.get("fan-1", at=before.height)
    assert repr(earlier.properties) == repr(before.properties)
    rebuilt = world.admin.twins.get("fan-1", device_time=True)
    assert (rebuilt.model, repr(rebuilt.properties)) == (FAN, repr(after.properties))
    assert "move the twin fan-1 to the model" in world.run("twin", "history", "fan-1").stdout


@pytest.mark.parametrize(
    ("written", "submissions"),
    [({"speed": 2}, 1), ({"note": "new"}, 2), ({"serial": "long" * 1000}, 2)],
    ids=["a new value", "a new property", "a much larger value"],
)
def test_a_migration_copes_with_a_write_between_its_read_and_its_block(
    world: World, monkeypatch: pytest.MonkeyPatch, written: dict[str, Value], submissions: int
) -> None:
    twin_id, submit, sent = f"busy-{next(iter(written))}", Writer.commit_all, list[object]()
    world.admin.twins.create(twin_id, set={"speed": 1, "serial": "A"})

    async def overtaken(
        self: Writer, transaction: Sequence[Operation], *terms
    ) -> TransactionReceipt:
        sent.append(transaction)
        await self.sender.commit([op.update_twin(twin_id, set=written)])
        return await submit(self, transaction, *terms)

    monkeypatch.setattr(Writer, "commit_all", overtaken)
    assert not isinstance(world.admin.twins.migrate(twin_id, FAN), Simulation)
    assert len(sent) == submissions
    assert world.admin.twins.get(twin_id).reported.items() >= written.items()


def test_a_history_does_not_name_hidden_properties_that_a_migration_listed(world: World) -> None:
    world.admin.twins.create("shy", set={"speed": 1, "serial": "A"})
    world.admin.submit(hide("shy", "reported/serial"))
    world.admin.twins.migrate("shy", FAN, set={"speed": 2})
    world.operator.linearize()
    *_, migration = world.operator.twins.history("shy")
    assert migration.withheld
    assert "serial" not in str(migration.operation)


def gauge(version: int, unit: str) -> dict[str, object]:
    """Returns a model in which all but `height` has the unit."""
    measured = {"schema": "double", "unit": unit}
    field = {"@type": ["Field", "Pressure"], "name": "high", **measured}
    return {
        "@context": ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"],
        "@id": f"dtmi:utility:Gauge;{version}",
        "@type": "Interface",
        "contents": [
            {"@type": ["Property", "Pressure"], "name": "inlet", **measured},
            {"@type": ["Telemetry", "Pressure"], "name": "outlet", **measured},
            {"@type": ["Property", "Length"], "name": "height", **measured, "unit": "metre"},
            {
                "@type": "Property",
                "name": "range",
                "schema": {"@type": "Object", "fields": [field]},
            },
        ],
    }


def test_a_migration_never_gives_old_values_another_unit(world: World) -> None:
    ledger, old, new = world.admin, "dtmi:utility:Gauge;1", "dtmi:utility:Gauge;2"
    ledger.models.add(gauge(1, "bar"), gauge(2, "kilopascal"))
    values: dict[str, Value] = {"inlet": 5, "height": 2, "range": {"high": 9}}
    for twin_id in ("gauge-1", "gauge-2"):
        ledger.twins.create(twin_id, model=old, set=values)
    ledger.twins.record("gauge-1", {"outlet": [(ledger.now_us, 4.0)]})
    refusal = world.run("twin", "migrate", "gauge-1", new, "typo=1", "--json")
    rules = {each["key"]: each["rule"] for each in json.loads(refusal.stderr)["misfits"]}
    assert list(rules) == ["reported/inlet", "reported/range", "reported/typo", "telemetry/outlet"]
    assert rules["reported/inlet"] == "inlet is in bar, and would be read as kilopascal; set it"
    with pytest.raises(DoesNotFit, match="range/high is in bar"):
        ledger.twins.migrate("gauge-2", new, set={"inlet": 500}, dry_run=True)
    with pytest.warns(LedgerWarning, match="of inlet, outlet, range. Update writers"):
        ledger.twins.migrate("gauge-2", new, set={"inlet": 500, "range/high": 900})
    assert ledger.twins.get("gauge-2").model == new
    ledger.twins.create("gauge-3", model=old)
    ledger.twins.update("gauge-3", set={"inlet": 5.0}, readers=["member:utility"])
    with pytest.raises(DoesNotFit, match="reported/inlet: it is private"):
        ledger.twins.migrate("gauge-3", new)
    plan = ledger.plan(op.update_twin("gauge-3", set={"inlet": 6.0}))
    assert [(it.code, it.weight) for it in plan.findings] == [("PROPERTY_IS_PRIVATE", "stop")]


def test_an_enum_keeps_its_meaning_across_a_migration(world: World) -> None:
    ledger, name = world.admin, "dtmi:utility:Gate;{}".format
    for version, names in enumerate((("up", "shut"), ("open", "shut"), ("shut", "open")), 1):
        values = [{"name": it, "enumValue": number} for number, it in enumerate(names)]
        enum = {"@type": "Enum", "valueSchema": "integer", "enumValues": values}
        schema = {"@type": "Array", "elementSchema": enum}
        contents = [{"@type": "Property", "name": "leaves", "schema": schema}]
        ledger.models.add(gauge(1, "bar") | {"@id": name(version), "contents": contents})
    ledger.twins.create("gate", model=name(1), set={"leaves": ["up"]})
    ledger.twins.migrate("gate", name(2))  # a new name for the same value
    plan = ledger.plan(op.update_twin("gate", set={"leaves": ["shut"]}))
    with pytest.raises(DoesNotFit, match="leaves/0 is open, and would be read as shut"):
        ledger.twins.migrate("gate", name(3))
    done = world.run("twin", "migrate", "gate", name(3), 'leaves=["open"]', "--json")
    assert [each["code"] for each in json.loads(done.stdout)["findings"]] == ["MEANING_CHANGES"]
    for use in (ledger.submit, ledger.simulate, lambda it: ledger.approvals.ask(it, reason="Shut")):
        with pytest.raises(LedgerError, match=r"VERSION_MISMATCH.* was migrated"):
            use(plan)


def test_samples_requests_and_results_are_read_as_the_model_means_them(world: World) -> None:
    panel = model("dtmi:utility:Panel;1", telemetry("code", "string"), command("show", "string"))
    world.admin.submit(op.register_model(panel), op.create_twin("panel", model=panel.id))
    assert world.run("twin", "record", "panel", "code", "404").exit_code == 0
    assert world.run("twin", "command", "panel", "show", "-1.10").exit_code == 0
    world.admin.linearize()
    twin = world.admin.twins.get("panel")
    assert (twin.series[0].value, twin.commands[0].value) == ("404", "-1.10")
    assert "No such option" in world.run("twin", "command", "panel", "show", "--wiat").stderr


@pytest.mark.parametrize(
    ("words", "part"),
    [
        ("record idle-1 level -4.5", "telemetry/level"),
        ("record idle-2 level --csv -", "telemetry/level"),
        ("command idle-3 stop", "command/stop/#2"),
    ],
)
def test_samples_and_requests_have_dry_runs(world: World, words: str, part: str) -> None:
    twin_id = words.split()[1]
    world.admin.twins.create(twin_id)
    printed = world.run("twin", *words.split(), "--dry-run", text="2020-01-01T00:00Z,1").stdout
    assert part in printed
    world.admin.linearize()
    assert world.admin.twins.get(twin_id).version == 1


def test_a_dry_run_of_model_add_builds_on_registered_models_and_adds_none(
    world: World, tmp_path: Path
) -> None:
    pipe = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:utility:Pipe;1", "@type": "Interface"}
    (tmp_path / "pipe.json").write_text(json.dumps(pipe | {"extends": DUCT}))
    printed = world.run("model", "add", str(tmp_path), "--dry-run").stdout
    assert printed == "dtmi:utility:Pipe;1\nWould register 1 model. Nothing was changed.\n"
    world.admin.linearize()
    with refused(Code.MODEL_NOT_FOUND):
        world.admin.models.get("dtmi:utility:Pipe;1")


def test_samples_and_totals_take_the_same_times_and_explain_a_wrong_name(world: World) -> None:
    ledger = world.admin
    ledger.twins.create("well")
    ledger.twins.record("well", {"level": [(ledger.now_us - 10**6, 1.5)]})
    assert "samples  1" in world.run("twin", "totals", "well", "level", "--from", "now-5m").stdout
    assert ledger.twins.samples("well", "level", Timestamp(0)).values == [1.5]
    assert ledger.twins.totals("well", "level", Timestamp(0), Timestamp(HOUR_US)).count == 0
    for name in ("samples", "totals"):
        printed = world.run("twin", name, "well", "levl", "--from", "now-1h", "--to", "now")
        assert (printed.exit_code, printed.stdout) == (1, "")
        assert "well has no series levl; it has level." in printed.stderr


def test_a_simulation_shows_the_effects_of_rules_but_nothing_of_a_hidden_twin(world: World):
    def simulated() -> Simulation:
        return world.operator.simulate(op.update_twin("ruled", set={"x": -1}))

    rule = definition("when x < 0 then set y = x on feeds", scope='twin "ruled"')
    fed = op.create_twin("ruled-tank", set={"secret": 1}), op.relate("ruled", "feeds", "ruled-tank")
    world.admin.submit(op.create_twin("ruled"), *fed, *adopted(rule))
    assert simulated().twins["ruled-tank"].reported == {"secret": 1, "y": -1}
    world.admin.submit(hide("ruled-tank", "reported/secret"))
    with refused(Code.ACCESS_DENIED):
        simulated()
    world.admin.submit(hide("ruled-tank"))
    with pytest.warns(LedgerWarning, match=r"would fail on ruled \(TWIN_NOT_FOUND\)"):
        hidden = simulated()
    assert [each.code for each in hidden.receipt.firings] == ["TWIN_NOT_FOUND"]
    assert list(hidden.twins) == ["ruled"]
