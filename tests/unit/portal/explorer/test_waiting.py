"""The inbox holds only what an identity may answer, and the confirmation leaves out no value."""

from zoneinfo import ZoneInfo

import pytest

from tests.support.execution.chain import MAKER, START_US, key_proof, signer
from tests.support.execution.ruling import adopted, definition
from tests.support.execution.transactions import proposal_of, proposing
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.plant import ask
from tests.support.servers.postgres import empty_database
from twinledger.client import Effect, Permission, Role, Timestamp
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import GrantNamespaces
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.alarms import queries as alarms
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import viewer_zone
from twinledger.portal.explorer.acting import advice, waiting, wording
from twinledger.portal.explorer.pages.acting import work_orders
from twinledger.portal.explorer.pages.acting.answering import headline

ROLES = {"tech": Role.OPERATOR, "boss": Role.DELEGATE, "audit": Role.AUDITOR}
CREATING = 'when hot then create "Order" related by concerns'


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def mirrored(request):
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.upgrade()
        for name, role in ROLES.items():
            key = signer(identity := f"maker/{name}").key.public_key
            admission = op.admit_identity(identity, key, role, key_proof=key_proof(key, identity))
            mirrored.run(admission, by=[MAKER])
        yield mirrored


def inbox(mirrored, identity) -> waiting.Waiting:
    return ask(mirrored, waiting.find, by=identity)


def raised(twin_id, **options):
    return op.create_twin(twin_id, **options), op.raise_event(twin_id, "leak")


def test_an_alarm_waits_only_for_those_who_may_close_it(mirrored):
    both = [Permission.READ, Permission.WRITE]
    mirrored.run(*raised("own"), *raised("barred"), by=[MAKER])
    barred = op.rule("identity:maker/tech", [Permission.WRITE], path="event", effect=Effect.REVOKE)
    mirrored.run(op.put_rule("barred", barred), by=[MAKER])
    mirrored.run(*raised("granted"), *raised("read"), *raised("fleet", model="Fan"), *raised("no"))
    mirrored.run(
        op.put_rule("granted", op.rule("identity:maker/tech", both, path="event/leak")),
        op.put_rule("read", op.rule("member:maker", [Permission.READ])),
        op.put_fleet_rule("Fan", op.rule("member:maker:operator", both)),
    )

    def twins(identity):
        return {twin_id for twin_id, _ in inbox(mirrored, identity).alarms}

    assert twins("maker/tech") == {"own", "granted", "fleet"}
    assert twins("maker/admin") == {"own", "barred"}
    assert twins("maker/audit") == set()
    mirrored.run(op.close_alarm("own", "leak", 2), by=[MAKER])
    assert twins("maker/tech") == {"granted", "fleet"}


def test_many_alarms_are_counted_up_to_a_limit_and_those_of_others_hide_none(mirrored, monkeypatch):
    monkeypatch.setattr(alarms, "_CLOSABLE_EXAMINED", 25)
    mirrored.run(*raised("own"), by=[MAKER])
    mirrored.run(*(each for number in range(30) for each in raised(f"other-{number}")))
    assert inbox(mirrored, "maker/admin").count_text == "1"
    assert inbox(mirrored, "utility/admin").count_text == "20+"
    assert inbox(mirrored, "maker/audit").count_text == ""


def test_a_proposal_waits_for_the_voters_of_a_member_until_it_has_voted(mirrored):
    mirrored.append(proposing(mirrored.chain, GrantNamespaces(("dtmi:shared",), "utility")))
    asked = ("maker/boss", "maker/admin", "maker/tech", "utility/admin")
    assert [inbox(mirrored, each).proposals for each in asked] == [[2], [2], [], []]
    mirrored.run(op.vote(2, proposal_of(mirrored.chain, 2).plan, approve=False), by=[MAKER])
    assert inbox(mirrored, "maker/boss").proposals == []


def test_a_rule_is_offered_if_it_names_the_member_or_would_bind_a_twin_of_it(mirrored):
    mirrored.run(op.create_twin("fan", model="Fan"), by=[MAKER])
    mirrored.run(
        op.add_rule(definition(CREATING, "named"), offer_to=["maker"]),
        op.add_rule(definition(CREATING, "private", 'model "Fan"')),
        op.add_rule(definition("require true", "fans", 'model "Fan"')),
        op.add_rule(definition("require true", "lifts", 'model "Lift"')),
    )

    def offers(identity="maker/boss"):
        return {name for name, _ in inbox(mirrored, identity).offers}

    assert offers() == {"utility/named@1", "utility/fans@1"}
    assert offers("maker/tech") == offers("utility/admin") == set()
    mirrored.run(op.accept_rule("utility/fans", 1), by=[MAKER])
    assert offers() == {"utility/named@1"}
    mirrored.run(op.add_rule(definition("require flow > 0", "fans", 'model "Fan"'), 2))
    mirrored.run(op.disable_rule("utility/named", everywhere=True))
    assert offers() == {"utility/fans@2"}
    with mirrored.database.reading(None) as connection:
        later = waiting.find(
            View.open(connection, "maker/boss", START_US + 2 * waiting.NEW_OFFER_US)
        )
    assert (len(later.offers), later.count_text) == (1, "")


def test_only_the_owner_is_said_to_hand_a_twin_over_and_nothing_hides_behind_that(mirrored):
    mirrored.run(op.create_twin("pack-7"))
    sale, parties = op.transfer_twin("pack-7", "maker"), ["member:maker"]
    mirrored.run(op.ask_approval([sale], parties, "sold"))
    mirrored.run(op.ask_approval([sale, op.retire_twin("pack-7")], parties, "sold"))
    mirrored.run(op.ask_approval([sale], ["member:utility"], "wanted"), by=[MAKER])
    mirrored.run(op.ask_approval([sale], ["identity:maker/admin"], "x"), by=[signer("maker/tech")])

    def of(number, by):
        return ask(mirrored, lambda view: headline(view, approvals.get(view, number)), by=by)

    assert inbox(mirrored, "maker/boss").approvals == [1]  # it may not read of the retirement
    assert inbox(mirrored, "maker/admin").approvals == [4, 2, 1]
    assert of(1, "maker/boss") == "Accept pack-7 from Utility, as its new owner?"
    assert of(2, "maker/admin") == "Utility asks you to approve 2 changes of pack-7."
    assert of(3, "utility/admin") == "Maker asks you for the ownership of pack-7."
    assert of(4, "maker/admin") == "tech (maker) asks you to approve a change of pack-7."


def test_rows_hold_whole_values_and_only_readable_present_ones(mirrored):
    mirrored.run(op.create_twin("pump", set={"flow": 12}))
    values = {"flow": 0.1 + 0.2, "notes": [["deep"], 2], "text": "x" * 300}
    change = [op.update_twin("pump", set=values)]
    rows = ask(mirrored, wording.rows_with_present, change, by="utility/admin")
    assert rows == [
        ("Change pump.", None),
        ("flow", "0.30000000000000004 (now 12)"),
        ("notes", '[["deep"], 2]'),
        ("text", f"“{'x' * 300}”"),
    ]
    hidden = ask(mirrored, wording.rows_with_present, change, by="maker/tech")
    assert hidden[1] == ("flow", "0.30000000000000004")


def test_no_advice_in_a_browser_names_a_command_or_an_option():
    for code in Code:
        text = advice.next_step(LedgerError(code))
        assert text, code
        assert not any(each in text for each in ("`", " --")), code


@pytest.mark.slow
def test_an_open_work_order_waits_for_those_who_may_write_its_status(mirrored):
    mirrored.run(*adopted(definition(f'{CREATING} with status = "open"')))
    mirrored.run(op.create_twin("by-hand", model="Order", set={"status": "open"}))
    for name in "abc":
        mirrored.run(op.create_twin(name, model="Machine", set={"hot": False}))
        mirrored.run(op.update_twin(name, set={"hot": True}))
    c, b, a = inbox(mirrored, "utility/admin").orders

    def of_twin(twin_id, by="utility/admin"):
        orders, _ = ask(mirrored, work_orders.of_twin, twin_id, by=by)
        return [(each.id, each.targets, each.may_close) for each in orders]

    assert of_twin("a") == of_twin(a) == [(a, ["a"], True)]
    assert of_twin("by-hand") == inbox(mirrored, "maker/admin").orders == []
    mirrored.run(op.update_twin(a, set={"status": "closed"}), op.retire_twin(b))
    assert (inbox(mirrored, "utility/admin").count_text, of_twin("a")) == ("1", [])
    mirrored.run(op.put_rule(c, op.rule("member:maker", [Permission.READ])))
    assert inbox(mirrored, "maker/admin").orders == []
    assert of_twin(c, "maker/admin") == [(c, ["c"], False)]
    mirrored.run(op.put_rule(c, op.rule("member:maker", [Permission.READ, Permission.WRITE])))
    assert inbox(mirrored, "maker/admin").orders == [c]


def test_an_asker_sees_its_outdated_and_expired_requests_for_some_days(mirrored):
    for name in ("open", "outdated"):
        mirrored.run(op.create_twin(name, model=name))
        mirrored.run(op.ask_approval([op.transfer_twin(name, "maker")], ["member:maker"], "sold"))
    mirrored.run(*adopted(definition("require true", scope='model "outdated"')))

    def failed(identity, days):
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, identity, START_US + days * DAY_US)
            return [
                (it.number, it.status) for it in approvals.failed_requests(view, 31 * DAY_US, 6)
            ]

    assert failed("utility/admin", 0) == [(2, "outdated")]
    assert failed("utility/admin", 31) == [(2, "expired"), (1, "expired")]
    assert failed("utility/admin", 62) == failed("maker/admin", 0) == []


def test_a_refusal_by_a_rule_states_the_limit(mirrored):
    mirrored.run(*adopted(definition("require load <= 2000")))
    mirrored.run(op.create_twin("lift", model="Machine", set={"load": 1}))
    error = LedgerError(Code.RULE_VIOLATED, "utility/rule@1 on lift, which reads reported/load")
    reasons = ask(mirrored, advice.background, error, by="utility/admin")
    assert reasons == ["The rule requires: reported.load <= 2000"]
    assert "edition" not in advice.next_step(error)


def test_a_draft_states_no_deadline_or_commitment_that_is_set_at_signing():
    command = op.send_command("pump", "stop", deadline=START_US)
    for operation in (command, op.ask_approval([command], ["member:maker"], "why")):
        *_, row = wording.rows_of(operation, {}, "30 seconds")
        assert row.words.endswith("(to be answered within 30 seconds of signing).")
        assert "(within 30 seconds of signing)" in str(wording.draft_json(operation, "30 seconds"))
    put = op.Operation(put_content={"commitment": b"x"})
    assert wording.draft_json(put)["commitment"] == "(set at signing)"


def test_the_times_of_an_operation_are_in_the_viewers_zone(monkeypatch):
    monkeypatch.setattr(viewer_zone, "current", lambda: ZoneInfo("Europe/Berlin"))
    recording = op.record("pump", {"flow": [(Timestamp(1_773_388_800_000_000), 1.5)]})
    assert "13 March 2026 at 09:00:00 CET" in next(wording.rows_of(recording, {})).words


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("It is late; give --force. Ask Ann.", "It is late. Ask Ann."),
        ("The rule a/b@12 fails. Read it: `twinledger rule show a/b@12`", "The rule a/b fails."),
        ("It is public (--public).", "It is public."),
        (
            "Mail a/b@1.example about `x`. It is “--a”.",
            "Mail a/b@1.example about `x`. It is “--a”.",
        ),
    ],
)
def test_a_text_for_a_browser_keeps_its_facts_and_loses_commands_and_versions(text, expected):
    assert advice.in_browser(text) == expected
