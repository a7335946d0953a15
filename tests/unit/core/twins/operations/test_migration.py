"""Moving a twin to another model: what it demands, and what holds afterwards."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    increment,
    migrate,
    put_rule,
    put_sign_off,
    record,
    relate,
    set_,
    unrelate,
    update,
)
from tests.support.twins.build import array, model, prop, relationship, telemetry
from tests.support.twins.content import properties
from twinledger.client.operations import register_model
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.records import Property
from twinledger.v1.operation_pb2 import SECTION_DESIRED, Operation, PropertyChange

ASSET, TANK = "dtmi:utility:Asset;1", "dtmi:utility:Tank;1"
FIRST, SECOND, ALONE = (f"dtmi:utility:Pump;{version}" for version in (1, 2, 3))
BOOSTER = "dtmi:utility:Booster;1"
MODELS = (
    model(ASSET),
    model(TANK),
    model(
        FIRST,
        prop("flow", "integer", writable=True),
        prop("note", "string"),
        prop("curve", array("integer")),
        relationship("feeds"),
        telemetry("noise", "double"),
        extends=[ASSET],
    ),
    model(
        SECOND,
        prop("flow", "double"),
        prop("serial", "string"),
        prop("curve", array("double")),
        relationship("feeds", TANK, most=1),
        relationship("spare", SECOND),
        extends=[ASSET],
    ),
    model(ALONE, prop("flow", "double")),
    model(BOOSTER, extends=[SECOND]),
)
OPERATOR = signer("utility/operator")
FLOW = ["reported/flow"]


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    assert chain.submit(
        *map(register_model, MODELS),
        admit(OPERATOR.identity, OPERATOR.key.public_key, Role.OPERATOR),
        create("pump", set_("flow", 5), model=FIRST),
        create("tank", model=TANK),
        create("tank-2", model=TANK),
        create("ditch"),
    ).committed
    return chain


def stored(chain: Chain) -> dict[str, Property]:
    return {each.path: each for each in properties(chain.state, TwinId("pump"))}


def second(*changes: PropertyChange) -> Operation:
    return migrate("pump", SECOND, *changes, properties=FLOW)


def test_ints_become_doubles_and_keep_their_origins(chain: Chain):
    chain.submit(update("pump", set_("curve", [1, 2]), set_("note", "old")))
    before, kept = stored(chain), ["reported/curve", "reported/flow", "reported/serial"]
    done = chain.submit(
        migrate("pump", SECOND, delete("note"), set_("serial", "A1"), properties=kept)
    )
    assert [(event.kind, event.version) for event in done.events] == [("TWIN_MIGRATED", 3)]
    after = stored(chain)
    values = {path: each.value for path, each in after.items()}
    assert encode(values) == encode({"curve": [1.0, 2.0], "flow": 5.0, "serial": "A1"})
    assert all(after[path].origin == before[path].origin for path in ("curve", "flow"))
    assert after["serial"].origin.transaction_id == done.transaction_id
    twin = load_twin(chain.state, TwinId("pump"))
    assert (twin.model, twin.property_count) == (SECOND, 3)
    assert chain.outcome(update("pump", set_("note", "new"))) == "MODEL_VIOLATION"


def test_a_twin_with_a_label_gets_a_model_and_may_be_its_own_target(chain: Chain):
    chain.submit(relate("ditch", "spare", "ditch"))
    assert chain.submit(migrate("ditch", SECOND, relationships=["spare/ditch"])).committed


@pytest.mark.parametrize(
    ("target", "outcome"),
    [
        (BOOSTER, "COMMITTED"),
        (ALONE, "MODEL_UNRELATED"),  # a relationship to an Asset would become untrue
        (ASSET, "MODEL_UNRELATED"),
        (TANK, "MODEL_UNRELATED"),
        ("label", "MODEL_NOT_FOUND"),
        ("dtmi:utility:Pump;9", "MODEL_NOT_FOUND"),
    ],
)
def test_a_twin_never_stops_being_what_it_was(chain: Chain, target: str, outcome: str):
    assert chain.outcome(migrate("pump", target, properties=FLOW)) == outcome


@pytest.mark.parametrize(
    ("earlier", "migration"),
    [
        ([update("pump", set_("note", "a"))], {"properties": [*FLOW, "reported/note"]}),
        (
            [update("pump", set_("flow", 1, SECTION_DESIRED))],
            {"properties": ["desired/flow", *FLOW]},
        ),
        ([relate("pump", "feeds", "ditch")], {"relationships": ["feeds/ditch"]}),
        (
            [relate("pump", "feeds", "tank"), relate("pump", "feeds", "tank-2")],
            {"relationships": ["feeds/tank", "feeds/tank-2"]},
        ),
    ],
    ids=["undefined", "not writable", "wrong target", "too many targets"],
)
def test_what_does_not_fit_can_neither_stay_nor_be_kept_quiet(
    chain: Chain, earlier: list[Operation], migration: dict[str, list[str]]
):
    assert chain.submit(*earlier).committed
    listed = migration.get("properties", FLOW), migration.get("relationships", [])
    whole = migrate("pump", SECOND, properties=listed[0], relationships=listed[1])
    assert chain.outcome(whole) == "TWIN_DOES_NOT_FIT"
    assert chain.outcome(second()) == "MIGRATION_OUTDATED"


def test_a_list_cannot_be_filled_up_with_repeated_or_absent_entries(chain: Chain):
    chain.submit(update("pump", set_("note", "a")))
    assert chain.outcome(migrate("pump", SECOND, properties=FLOW * 2)) == "BAD_CHANGE"
    absent = migrate("pump", SECOND, properties=[*FLOW, "reported/serial"])
    assert chain.outcome(absent) == "MIGRATION_OUTDATED"
    chain.submit(update("pump", delete("note")), relate("pump", "feeds", "ditch"))
    absent = migrate("pump", SECOND, properties=FLOW, relationships=["feeds/tank"])
    assert chain.outcome(absent) == "MIGRATION_OUTDATED"
    assert chain.submit(unrelate("pump", "feeds", "ditch"), second()).committed


def test_changes_are_checked_against_the_new_model_and_cannot_be_increments(chain: Chain):
    assert chain.outcome(second(set_("flow", "much"))) == "TWIN_DOES_NOT_FIT"
    assert chain.outcome(second(increment("flow", 1))) == "BAD_CHANGE"
    assert chain.submit(second(set_("flow", 0.5))).committed


def test_values_larger_than_declared_are_refused(chain: Chain):
    small, exact = (migrate("pump", SECOND, properties=FLOW, value_bytes=n) for n in (8, 9))
    assert chain.outcome(small) == "MIGRATION_OUTDATED"
    assert chain.submit(exact).committed


def test_it_needs_the_rights_to_administer_to_read_all_and_to_write_what_changes(chain: Chain):
    def rule(permission: Permission, path: str, effect: Effect) -> None:
        subject = f"identity:{OPERATOR.identity}"
        chain.submit(put_rule("pump", subject, permission, path=path, effect=effect))

    assert chain.outcome(second(), by=[OPERATOR]) == "ACCESS_DENIED"
    rule(Permission.ADMINISTER, "", Effect.GRANT)
    rule(Permission.READ, "reported/flow", Effect.REVOKE)
    assert chain.outcome(second(), by=[OPERATOR, UTILITY]) == "ACCESS_DENIED"
    rule(Permission.WRITE, "reported/flow", Effect.REVOKE)  # replaces the rule before
    assert chain.outcome(second(set_("flow", 1)), by=[OPERATOR]) == "ACCESS_DENIED"
    assert chain.submit(second(), by=[OPERATOR]).committed


@pytest.mark.parametrize(
    ("permission", "path", "expired", "alone"),
    [
        (Permission.WRITE, "reported/flow", False, "SIGN_OFF_MISSING"),
        (Permission.WRITE, "telemetry", False, "SIGN_OFF_MISSING"),
        (Permission.RELATE, "relationship/feeds", False, "SIGN_OFF_MISSING"),
        (Permission.WRITE, "reported/flow", True, "COMMITTED"),
        (Permission.TRANSFER, "", False, "COMMITTED"),
    ],
)
def test_the_meaning_of_a_signed_off_part_changes_only_with_its_signatures(
    chain: Chain, permission: Permission, path: str, expired: bool, alone: str
):
    expires = chain.now_us + 1 if expired else None
    sign_off = put_sign_off("pump", 1, ["member:maker"], permission, path=path, expires=expires)
    assert chain.submit(sign_off).committed
    chain.append(time_us=chain.now_us + 1)
    assert chain.outcome(second()) == alone
    assert chain.submit(second(), by=[UTILITY, MAKER]).committed


def test_a_series_that_the_new_model_lacks_stays_and_takes_no_more_samples(chain: Chain):
    samples = record("pump", batch("noise", [chain.now_us], [1.0]))
    assert chain.submit(samples).committed
    series = list(chain.state.scan(b"telemetry/pump/"))
    assert chain.submit(second()).committed
    assert list(chain.state.scan(b"telemetry/pump/")) == series != []
    assert chain.outcome(samples) == "MODEL_VIOLATION"
