"""Who finds which approvals, what their pages say, and what SQL holds of them."""

import json
import random
from contextlib import closing

import pytest

from tests.support.execution.chain import MAKER, UTILITY, signer
from tests.support.execution.ruling import adopted
from tests.support.ledger.refusals import refused
from tests.support.lengths import only_full
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import pruned
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.visibility import Visibility
from twinledger.mirror.approvals import queries
from twinledger.mirror.approvals.answers import RuleChanges
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.reading import chain, history, twins
from twinledger.mirror.reading.view import View
from twinledger.server.services.approvals import previewing

ROLES = {"maker/clerk": Role.OPERATOR, "maker/meter": Role.DEVICE, "utility/clerk": Role.OPERATOR}
SALE = op.transfer_twin("pack", "maker")


@pytest.fixture(params=["sqlite", *only_full(["postgresql"])])
def mirrored(request):
    with Mirrored(empty_database(request, request.param)) as result:
        result.upgrade()
        for name, role in ROLES.items():
            admin = signer(f"{name.partition('/')[0]}/admin")
            result.run(op.admit_identity(name, signer(name).key.public_key, role), by=[admin])
        result.run(op.create_twin("pack", model="Pack", set={"soh": 80}), op.create_twin("secret"))
        yield result


def ask(mirrored, reader, query, *args, later_us=0, **options):
    with mirrored.database.reading(None) as connection:
        view = View.open(connection, reader, mirrored.chain.now_us + later_us)
        return query(view, *args, **options)


def asking(mirrored, *operations, by=UTILITY, parties=("member:maker",), reason="agreed"):
    judged = mirrored.run(op.ask_approval(operations, parties, reason), by=[by])
    return find_approval(mirrored.chain.state, int(judged.events[0].subject))


def numbers(mirrored, reader, **options):
    return [each.number for each in ask(mirrored, reader, queries.page, **options).items]


def test_a_sale_waits_for_the_buyer_names_the_rule_that_ends_and_is_executed(mirrored):
    mirrored.run(*adopted(parse_rule('rule floor for model "Pack" require soh > 0')))
    sale = asking(mirrored, SALE, op.create_twin("spare"), reason="end of life\0")
    detail = ask(mirrored, "maker/admin", queries.get, 1)
    assert (detail.status, detail.waits_for_you, detail.hash) == ("open", True, sale.hash)
    assert detail.sentences == ("transfer the twin pack to maker", "create the twin spare")
    assert detail.rule_changes == (RuleChanges("pack", True, ("utility/floor@1",)),)
    assert numbers(mirrored, "utility/admin", waiting=True) == []
    assert numbers(mirrored, "utility/clerk", only_open=True, twin_id="spare") == [1]

    mirrored.run(op.approve(1, sale.hash), by=[MAKER])
    detail = ask(mirrored, "maker/admin", queries.get, 1)
    assert (detail.status, detail.attempt.executed, detail.rule_changes) == ("executed", True, ())
    assert [(each.status, each.origin.authors) for each in detail.seats] == [
        ("approved", ("maker/admin",))
    ]
    assert numbers(mirrored, "maker/admin", only_open=True) == []
    assert mirrored.rows(
        "SELECT twin_id, authors, approval FROM v_updates WHERE approval = 1 ORDER BY 1"
    ) == [
        ("pack", "utility/admin maker/admin", 1),
        ("spare", "utility/admin maker/admin", 1),
    ]
    assert mirrored.rows("SELECT status, required, approved FROM v_approvals") == [
        ("executed", 1, 1)
    ]
    assert ask(mirrored, "maker/clerk", history.of_twin, "pack").items[0].update.approval == 1
    assert ask(mirrored, "utility/clerk", twins.get, "spare", time_us=2**62).owner == "utility"
    assert check(mirrored.database).findings == ()


@pytest.mark.slow
def test_the_particulars_of_a_deferral_are_only_for_admins_and_a_copy_has_the_approval(
    mirrored, tmp_path
):
    change = op.update_twin("pack", set={"soh": 1}, expected_version=9)
    number = asking(mirrored, change, by=signer("utility/clerk"))
    judged = mirrored.run(op.approve(1, number.hash), by=[signer("maker/clerk")])
    transaction_id = bytes.fromhex(mirrored.rows("SELECT transaction_id FROM approval_seats")[0][0])
    seen = ask(mirrored, "maker/clerk", chain.transaction, transaction_id)
    assert (judged.outcome, seen.code, seen.firings) == ("COMMITTED", None, ())
    assert [(x.executed, x.code, x.detail) for x in seen.approval_attempts] == [
        (False, "VERSION_MISMATCH", "")
    ]
    assert ask(mirrored, "utility/clerk", queries.get, 1).attempt.detail == ""
    assert "pack" in ask(mirrored, "maker/admin", queries.get, 1).attempt.detail
    assert numbers(mirrored, "maker/clerk", waiting=True) == []
    assert numbers(mirrored, "maker/admin", waiting=True) == [1]
    assert check(mirrored.database).findings == ()
    with (
        closing(Database.open(tmp_path / "copy.sqlite")) as copy,
        closing(Writer(copy, mirrored.chain.genesis.chain_id)) as writer,
    ):
        writer.append(pruned(*mirrored.blocks))
        writer.replace_state(len(mirrored.blocks) - 1, mirrored.chain.state.scan(b""))
        assert check(copy).findings == ()
        with copy.reading(None) as connection:
            view = View.open(connection, "maker/admin", 0)
            assert (queries.get(view, 1).status, queries.get(view, 1).attempt) == ("open", None)


def test_an_approval_is_outdated_or_expired_and_a_revoked_key_no_longer_counts(mirrored):
    parties = ["identity:maker/clerk", "identity:utility/clerk"]
    mirrored.run(op.ask_approval([op.retire_twin("pack")], parties, "worn", required=2))
    mirrored.run(
        op.approve(1, find_approval(mirrored.chain.state, 1).hash), by=[signer("maker/clerk")]
    )
    asking(mirrored, op.retire_twin("secret"), by=signer("maker/meter"))
    mirrored.run(op.revoke_identity("maker/clerk"), by=[MAKER])
    seats = ask(mirrored, "maker/admin", queries.get, 1).seats
    assert [each.status for each in seats] == ["lapsed", "unanswered"]
    assert ask(mirrored, "maker/admin", queries.get, 1, later_us=31 * DAY_US).status == "expired"

    mirrored.run(op.put_rule("secret", op.rule("member:utility", [Permission.READ])))
    assert ask(mirrored, "maker/admin", queries.get, 2).status == "outdated"
    assert numbers(mirrored, "maker/admin", only_open=True) == [1]
    assert ask(mirrored, "maker/meter", queries.get, 2).status == "open", "it would watch the twin"


@pytest.mark.slow
def test_each_reader_pages_through_exactly_the_approvals_that_the_node_lets_it_read(
    mirrored, monkeypatch
):
    monkeypatch.setattr(queries, "_NUMBERS_AT_ONCE", 3)
    grant = op.rule("member:maker", [Permission.READ], path="reported/soh")
    mirrored.run(op.put_fleet_rule("Pack", grant))
    operations = [
        *(SALE, op.transfer_twin("secret", "maker"), op.retire_twin("secret"), op.create_twin("a")),
        *(op.update_twin("pack", set={path: 1}) for path in ("soh", "soh", "price")),
        op.put_fleet_rule("Pump", grant),
    ]
    choices, askers = random.Random(1), [UTILITY, UTILITY, MAKER, signer("utility/clerk")]
    records = [
        asking(
            mirrored, *choices.sample(operations, choices.choice([1, 2])), by=choices.choice(askers)
        )
        for _ in range(24)
    ]
    counts = set()
    for reader in ROLES:
        record = ask(mirrored, reader, lambda view: view.reader)
        node = Visibility(mirrored.chain.state, record, mirrored.chain.now_us)
        expected = [each.number for each in reversed(records) if node.reads_approval(each)]
        pages = [ask(mirrored, reader, queries.page, limit=4)]
        while pages[-1].next:
            pages.append(ask(mirrored, reader, queries.page, limit=4, after=pages[-1].next))
        assert [[each.number for each in page.items] for page in pages] == [
            expected[first : first + 4] for first in range(0, len(expected), 4)
        ]
        for number in {*range(26)} - {*expected}:
            with refused(Code.APPROVAL_NOT_FOUND):
                ask(mirrored, reader, queries.get, number)
        counts.add(len(expected))
    assert len(counts) == len(ROLES)
    with refused(Code.QUESTION_TOO_SLOW):
        numbers(mirrored, "maker/admin", work_max=5)


def test_a_malformed_value_in_a_rule_or_a_model_stops_neither_the_mirror_nor_an_answer(mirrored):
    rule = {"definition": {"require": {"literal": {"double_value": float("nan")}}}}
    model = {"model": {"id": "\0", "schemas": [{"enum": {"values": [{"value": {}}]}}]}}
    malformed = op.Operation(add_rule=rule), op.Operation(register_model=model)
    record = asking(mirrored, *malformed, SALE, by=signer("maker/meter"))
    expected = [None, None, to_json(SALE)]
    assert json.loads(mirrored.rows("SELECT operations FROM approvals")[0][0]) == expected
    assert to_json(ask(mirrored, "maker/admin", queries.get, 1))["operations"] == expected
    listed = ask(mirrored, "maker/admin", chain.transactions, record.asked.origin.height)
    assert to_json(listed.items[0])["operations"] == [None]
    assert check(mirrored.database).findings == ()


def test_asking_a_colleague_does_not_reveal_the_rules_of_a_hidden_twin(mirrored):
    mirrored.run(*adopted(parse_rule('rule floor for model "Pack" require soh > 0')))
    for asker in ("maker/meter", "utility/clerk"):
        asking(mirrored, SALE, by=signer(asker))
    assert [ask(mirrored, "maker/clerk", queries.get, n).rule_changes for n in (1, 2)] == [
        (RuleChanges("pack", known=False),),
        (RuleChanges("pack", True, ("utility/floor@1",)),),
    ]
    reader = ask(mirrored, "maker/clerk", lambda view: view.reader)
    node = Visibility(mirrored.chain.state, reader, mirrored.chain.now_us)
    previews = (previewing._binding_changes(node, find_approval(node.state, n)) for n in (1, 2))
    assert [[each.rule for each in changes] for changes in previews] == [[], ["utility/floor@1"]]
