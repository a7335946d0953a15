"""Rules, their firings and the reasons, as a mirror shows them to different readers."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, START_US, key_proof, signer
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import refused
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.client.records.receipts import Cursor
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.causes.answers import RuleInput
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.reading import chain, history, rules
from twinledger.mirror.reading.view import View

COLD = (
    "when telemetry.heat < limits.low then set limits = {'low': 0}"
    ' create "Order" related by concerns with heat = telemetry.heat raise cold(telemetry.heat)'
)
GUEST = "maker/guest"
EARLIER_US = START_US - 1_000


def grant(twin_id, *paths):
    subject = f"identity:{GUEST}"
    return [op.put_rule(twin_id, op.rule(subject, [Permission.READ], path=each)) for each in paths]


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def mirrored(request):
    """The guest reads the inputs of `cold` on a, one of them on b, and nothing of c."""
    with Mirrored(empty_database(request, request.param)) as mirrored:
        key = signer(GUEST).key.public_key
        admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
        mirrored.run(admit, *adopted(definition("require false", "never"), "maker"), by=[MAKER])
        mirrored.run(op.disable_rule("maker/never", everywhere=True), by=[MAKER])
        mirrored.run(
            *adopted(definition(COLD, "cold")),
            op.add_rule(definition(COLD, "cold"), 2, offer_to=["maker"]),
            *adopted(definition("derive share = 6 / parts", "share")),
        )
        for twin_id in "abc":
            mirrored.run(
                op.create_twin(twin_id, model=MODEL, set={"limits": {"low": 40}}),
                op.record(twin_id, {"heat": [(EARLIER_US - 1, 50.0)]}),
            )
        mirrored.run(
            *grant("a", "telemetry/heat", "reported/limits", "reported/parts"),
            *grant("b", "telemetry/heat"),
        )
        for twin_id in "abc":
            mirrored.run(op.record(twin_id, {"heat": [(EARLIER_US, 30.0)]}))
        mirrored.run(op.update_twin("a", set={"parts": 0}))
        yield mirrored


def ask(mirrored, identity, question, *args, **kwargs):
    with mirrored.database.reading(None) as connection:
        return question(View.open(connection, identity, START_US), *args, **kwargs)


def test_rules_are_listed_with_their_versions_states_and_acceptances(mirrored):
    first = ask(mirrored, GUEST, rules.page, limit=2)
    assert [(v.id, v.state, v.accepted_by) for rule in first.items for v in rule.versions] == [
        ("maker/never@1", "disabled", ()),
        ("utility/cold@2", "added", ()),
        ("utility/cold@1", "active", ("utility",)),
    ]
    assert [each.offered_to for each in first.items[1].versions] == [("maker",), ()]
    assert first.items[0].versions[0].offered_to is None
    (share,) = ask(mirrored, GUEST, rules.page, after=first.next).items
    assert share == ask(mirrored, GUEST, rules.get, "utility/share")
    assert "derive reported.share = 6 / reported.parts" in share.versions[0].text
    bound = ask(mirrored, GUEST, rules.binding, "a")
    assert [each.id for each in bound] == ["utility/cold@1", "utility/share@1"]
    with refused(Code.UNKNOWN_RULE):
        ask(mirrored, GUEST, rules.get, "utility/other")


def test_a_firing_has_its_cause_its_effects_and_the_inputs_before_its_own_effects(mirrored):
    page = ask(mirrored, "utility/admin", causes.firings, rule="utility/cold", twin_id="a")
    (firing,) = page.items
    assert (firing.time_us, firing.authors) == (EARLIER_US, ("utility/admin",))
    assert firing.inputs == (
        RuleInput("reported/limits/low", 40, 40, True, True),
        RuleInput("telemetry/heat", 50.0, 30.0, True, True),
    )
    kinds = [each.update.kind for each in firing.effects]
    assert kinds == ["update_twin", "create_twin", "relate", "raise_event"]
    assert {each.update.origin.authors for each in firing.effects} == {("utility/cold@1",)}
    caused = ask(mirrored, "utility/admin", causes.firings, transaction_id=firing.transaction_id)
    assert caused.items == page.items


def test_a_reader_gets_only_the_firings_whose_inputs_it_may_read_and_no_hint_of_others(mirrored):
    first = ask(mirrored, GUEST, causes.firings, limit=1)
    second = ask(mirrored, GUEST, causes.firings, limit=1, after=first.next)
    assert [(each.rule, each.twin_id) for each in (*first.items, *second.items)] == [
        ("utility/share", "a"),
        ("utility/cold", "a"),
    ]
    assert second.next is None
    assert [each.update.kind for each in second.items[0].effects] == ["update_twin"]
    assert len(ask(mirrored, "utility/admin", causes.firings).items) == 4
    with refused(Code.TWIN_NOT_FOUND):
        ask(mirrored, GUEST, causes.firings, twin_id="c")


def test_the_particulars_of_a_failure_are_only_for_those_who_read_everything(mirrored):
    whole, guest = (
        ask(mirrored, identity, causes.firings, rule="utility/share").items[0]
        for identity in ("maker/admin", GUEST)
    )
    assert (whole.failed, whole.code, "zero" in whole.detail) == (True, "RULE_ERROR", True)
    assert guest == replace(whole, detail="")
    cause = ask(mirrored, "maker/admin", chain.transaction, whole.transaction_id)
    assert (cause.code, [(each.code, each.detail) for each in cause.firings]) == (
        None,
        [(whole.code, whole.detail)],
    )


def test_effects_are_in_histories_and_the_stream_with_the_rule_as_their_author(mirrored):
    entries = ask(mirrored, "utility/admin", history.of_twin, "c").items
    assert [each.update.kind for each in entries[:3]] == ["raise_event", "update_twin", "record"]
    assert entries[1].update.origin.authors == ("utility/cold@1",)
    assert [each.new for each in entries[1].changes] == [{"low": 0}]
    stream = ask(mirrored, "utility/admin", history.updates_after, Cursor(0, 0), twin_ids=["c"])
    assert list(stream.updates)[-2].operation == entries[1].update.operation


@pytest.mark.slow
def test_a_check_accepts_rules_and_finds_a_receipt_that_lacks_its_effects(mirrored, tmp_path):
    assert check(mirrored.database).findings == ()
    *earlier, fired, _ = mirrored.blocks
    leaves = tuple(Receipt.decode(each).leaf() for each in fired.body.receipts)
    database = Database.open(tmp_path / "stripped.sqlite")
    writer = Writer(database, mirrored.chain.genesis.chain_id)
    try:
        writer.append([*earlier, replace(fired, body=replace(fired.body, receipts=leaves))])
        assert "transactions" in {each.table for each in check(database).findings}
    finally:
        writer.close()
        database.close()
