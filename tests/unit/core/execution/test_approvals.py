"""Approvals: who may answer, when the operations are executed, and that it happens once."""

import random
from collections import Counter

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, Judged, judged, signer
from tests.support.execution.protocol_2 import admitted, approving, asked, upgraded
from tests.support.execution.ruling import MODEL, adopt, reported
from tests.support.lengths import seeds
from twinledger.client import Permission, Role, operations
from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.approvals import (
    OPEN_MAX,
    ApprovalRecord,
    ApprovalStatus,
    find_approval,
    load_open_list,
)
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.records import Origin
from twinledger.core.twins.state_kinds import record_origin
from twinledger.core.twins.visibility import Visibility

SALE = operations.transfer_twin("pack", "maker")
SETTING = operations.update_twin("pack", set={"limit": 9})


@pytest.fixture
def chain() -> Chain:
    chain = upgraded()
    chain.submit(operations.create_twin("pack", model=MODEL, set={"limit": 1}))
    return chain


def kinds(result: Judged) -> list[str]:
    return [event.kind for event in result.events]


def owner(chain: Chain) -> str:
    return load_twin(chain.state, "pack").owner


def now(chain: Chain, approval: ApprovalRecord) -> ApprovalRecord:
    return find_approval(chain.state, approval.number)


def declining(chain: Chain, approval: ApprovalRecord, by: Signer) -> Judged:
    return chain.submit(operations.decline(approval.number, approval.hash, "too dear"), by=[by])


def limit_origin(chain: Chain) -> Origin:
    key = b"property/pack/reported/limit"
    return record_origin(key, chain.state.get(key))


def test_a_sale_is_executed_once_when_the_buyer_approves_weeks_later(chain):
    approval = asked(chain, SALE)
    assert owner(chain) == "utility"
    chain.append(time_us=chain.now_us + 30 * DAY_US)
    result = approving(chain, approval, MAKER)
    assert kinds(result) == ["APPROVED", "APPROVAL_EXECUTED", "TWIN_TRANSFERRED"]
    assert (owner(chain), now(chain, approval).status) == ("maker", ApprovalStatus.EXECUTED)
    assert load_open_list(chain.state, "utility", 0) == []
    assert approving(chain, approval, MAKER).outcome == "APPROVAL_CLOSED"


def test_asking_executes_nothing_even_if_the_asker_alone_may(chain):
    approval = asked(chain, SETTING)
    assert reported(chain, "pack") == {"limit": 1}
    result = approving(chain, approval, MAKER)
    assert reported(chain, "pack") == {"limit": 9}
    assert limit_origin(chain).authors == ("utility/admin", "maker/admin")
    effect = EffectRecord.decode(result.receipt.effects[0])
    assert (effect.approval, effect.operation()) == (approval.number, SETTING)


def test_all_required_parties_must_approve(chain):
    second = admitted(chain, "utility/op", Role.OPERATOR)
    approval = asked(chain, SETTING, parties=["member:maker", "member:utility"], required=2)
    assert kinds(approving(chain, approval, MAKER)) == ["APPROVED"]
    assert kinds(approving(chain, approval, MAKER)) == ["APPROVED"]
    assert approving(chain, approval, UTILITY).outcome == "NOT_AN_APPROVER"
    assert "APPROVAL_EXECUTED" in kinds(approving(chain, approval, second))


def test_an_approval_waits_while_its_approvers_lack_a_right(chain):
    colleague = admitted(chain, "utility/op", Role.OPERATOR)
    approval = asked(chain, SETTING, SALE, parties=["member:maker", "member:utility"])
    assert kinds(approving(chain, approval, colleague)) == ["APPROVED", "APPROVAL_DEFERRED"]
    assert [each.code for each in chain.newest.refusals] == ["ACCESS_DENIED"]
    assert (reported(chain, "pack"), owner(chain)) == ({"limit": 1}, "utility")
    approving(chain, approval, MAKER)
    assert (reported(chain, "pack"), owner(chain)) == ({"limit": 9}, "maker")


def test_an_answer_that_is_taken_back_at_once_executes_nothing_under_an_older_date(chain):
    colleague = admitted(chain, "utility/op", Role.OPERATOR)
    removal = operations.update_twin("pack", delete=["spare"])
    approval = asked(chain, removal, parties=["member:maker", "member:utility"])
    assert kinds(approving(chain, approval, MAKER)) == ["APPROVED", "APPROVAL_DEFERRED"]
    chain.submit(operations.update_twin("pack", set={"spare": 1}))
    both = [it(approval.number, approval.hash) for it in (operations.approve, operations.decline)]
    assert kinds(chain.submit(*both, by=[colleague])) == ["APPROVED", "DECLINED"]
    result = approving(chain, approval, MAKER)
    assert now(chain, approval).closed.origin.transaction_id == result.transaction_id


@pytest.mark.parametrize("role", [Role.DEVICE, Role.AUDITOR])
def test_a_members_devices_and_auditors_cannot_answer_for_it(chain, role):
    approval, identity = asked(chain, SALE), admitted(chain, "maker/x", role)
    assert approving(chain, approval, identity).outcome == "NOT_AN_APPROVER"
    assert declining(chain, approval, identity).outcome == "NOT_AN_APPROVER"


@pytest.mark.parametrize(
    "ending",
    [
        operations.revoke_identity("maker/op"),
        operations.rotate_key("maker/op", signer("another key").key.public_key),
    ],
)
def test_an_approver_whose_key_has_ended_does_not_count(chain, ending):
    buyer, own = (admitted(chain, name, Role.OPERATOR) for name in ("maker/op", "utility/op"))
    approval = asked(chain, SALE, parties=["member:maker", "member:utility"], required=2)
    approving(chain, approval, buyer)
    assert chain.outcome(ending, by=[MAKER]) == "COMMITTED"
    assert kinds(approving(chain, approval, own)) == ["APPROVED"]
    assert owner(chain) == "utility"


def test_an_approval_of_a_revoked_asker_is_void(chain):
    approval = asked(chain, SALE, by=admitted(chain, "utility/op", Role.OPERATOR))
    chain.submit(operations.revoke_identity("utility/op"))
    assert approving(chain, approval, MAKER).outcome == "APPROVAL_OUTDATED"


READ = operations.rule("everyone", [Permission.READ])


@pytest.mark.parametrize(
    "meanwhile",
    [
        lambda chain: chain.submit(operations.put_rule("pack", READ)),
        lambda chain: chain.submit(operations.put_fleet_rule(MODEL, READ)),
        lambda chain: chain.submit(SALE, by=[UTILITY, MAKER]),
        lambda chain: chain.submit(operations.retire_twin("pack")),
        lambda chain: adopt(chain, "require reported.limit < 50"),
    ],
)
def test_an_approval_fails_and_changes_nothing_if_its_twins_terms_changed(chain, meanwhile):
    approval = asked(chain, SETTING)
    meanwhile(chain)
    before = dict(chain.state.leaves)
    assert approving(chain, approval, MAKER).outcome == "APPROVAL_OUTDATED"
    assert chain.state.leaves == before


def test_new_values_and_rules_of_other_models_void_no_approval(chain):
    approval = asked(chain, SALE)
    chain.submit(SETTING, operations.record("pack", {"soh": [(chain.now_us, 87)]}))
    chain.submit(operations.put_fleet_rule("Other", READ))
    approving(chain, approval, MAKER)
    assert owner(chain) == "maker"


def test_what_was_approved_must_meet_the_rules_and_the_error_names_the_approving(chain):
    adopt(chain, "require reported.limit < 5")
    approval = asked(chain, SETTING)
    approve = operations.approve(approval.number, approval.hash)
    result = chain.submit(operations.create_twin("other"), approve, by=[MAKER])
    assert (result.outcome, result.failed_operation) == ("RULE_VIOLATED", 1)
    assert now(chain, approval) == approval


def test_one_partys_no_is_final_but_ends_it_only_if_too_few_are_left(chain):
    other, own = (admitted(chain, name, Role.OPERATOR) for name in ("maker/op", "utility/op"))
    approval = asked(chain, SETTING, parties=["member:maker", "member:utility"])
    assert kinds(declining(chain, approval, MAKER)) == ["DECLINED"]
    assert approving(chain, approval, other).outcome == "NOT_AN_APPROVER"
    assert kinds(declining(chain, approval, own)) == ["APPROVAL_DECLINED"]
    assert now(chain, approval).closed.reason == "too dear"


def test_the_asker_and_its_admin_can_withdraw(chain):
    asker = admitted(chain, "utility/op", Role.OPERATOR)
    for by in (asker, UTILITY):
        assert kinds(declining(chain, asked(chain, SALE, by=asker), by)) == ["APPROVAL_WITHDRAWN"]


def test_a_member_that_floods_is_stopped_until_some_end_and_stops_nobody_else(chain):
    ask = operations.ask_approval([SALE], ["member:maker"], "please", lifetime_us=DAY_US)
    for _ in range(OPEN_MAX // 64):
        assert chain.outcome(*[ask] * 64) == "COMMITTED"
    assert chain.outcome(ask) == "TOO_MANY_APPROVALS"
    assert chain.outcome(ask, by=[MAKER]) == "COMMITTED"
    chain.append(time_us=chain.now_us + DAY_US + 1)
    assert chain.outcome(ask) == "COMMITTED"


def test_an_approval_holds_no_plain_value_for_a_private_path(chain):
    put = operations.put_content("pack", "reported/price", bytes(32), ["member:utility"])
    assert chain.outcome(put) == "COMMITTED"
    leak = operations.update_twin("pack", set={"price/net": 5})
    ask = operations.ask_approval([leak], ["member:maker"], "please")
    assert chain.outcome(ask) == "PROPERTY_IS_PRIVATE"


def test_an_approver_that_revokes_itself_in_the_approval_can_do_nothing_more(chain):
    buyer = admitted(chain, "utility/op", Role.OPERATOR)
    steps = (operations.revoke_identity("utility/op"), SETTING)
    result = approving(chain, asked(chain, *steps, parties=["member:utility"]), buyer)
    assert kinds(result) == ["APPROVED", "APPROVAL_DEFERRED"]
    assert not find_identity(chain.state, "utility/op").revoked


def test_an_approval_is_read_by_those_who_may_read_what_it_changes(chain):
    names = {"utility/op": Role.OPERATOR, "maker/op": Role.OPERATOR, "maker/gw": Role.DEVICE}
    for name, role in names.items():
        admitted(chain, name, role)

    def readers(approval: ApprovalRecord) -> list[str]:
        views = {n: Visibility(chain.state, find_identity(chain.state, n), 0) for n in names}
        return [name for name, view in views.items() if view.reads_approval(approval)]

    assert readers(asked(chain, SALE)) == ["utility/op", "maker/op"]
    assert readers(asked(chain, SALE, SETTING)) == ["utility/op"]
    assert readers(asked(chain, operations.create_twin("new", set={"a": 1}))) == ["utility/op"]


class Walk:
    """Random asks, answers, revocations, new keys, policies, transfers and waits."""

    def __init__(self, chain: Chain, seed: int) -> None:
        self.chain, self.chance = chain, random.Random(seed)
        self.keys = {"utility/admin": UTILITY, "maker/admin": MAKER}
        for name in ("utility/a", "utility/b", "maker/a", "maker/b"):
            self.keys[name] = admitted(chain, name, Role.OPERATOR)
        self.approvals: list[tuple[ApprovalRecord, str]] = []
        self.signed: dict[tuple[int, str], Signer] = {}
        self.executions = Counter[int]()

    def anybody(self) -> Signer:
        return self.chance.choice([*self.keys.values()])

    def operation(self):
        both = ["member:maker", "member:utility"]
        permission = self.chance.choice([Permission.WRITE, Permission.TRANSFER])
        return self.chance.choice(
            [
                *[operations.update_twin("pack", increment={"limit": 1})] * 4,
                *[operations.transfer_twin("pack", each) for each in ("maker", "utility")],
                operations.put_sign_off("pack", operations.sign_off(2, both, [permission])),
                operations.delete_sign_off("pack"),
            ]
        )

    def ask(self) -> None:
        subjects = ["member:maker", "member:utility", *(f"identity:{name}" for name in self.keys)]
        parties, by = self.chance.sample(subjects, self.chance.randint(2, 4)), self.anybody()
        required = self.chance.randint(1, 2)
        ask = operations.ask_approval([self.operation()], parties, "please", required=required)
        if (result := self.chain.submit(ask, by=[by])).committed:
            approval = find_approval(self.chain.state, int(result.events[0].subject))
            self.approvals.append((approval, owner(self.chain)))
            self.signed[approval.number, by.identity] = by

    def approve(self) -> None:
        chain, by = self.chain, self.anybody()
        approval, first_owner = self.chance.choice(self.approvals[-3:])
        raw = chain.sign(operations.approve(approval.number, approval.hash), by=[by])
        [result] = judged(chain.execute(chain.payload(raw)))
        if result.committed:
            self.signed[approval.number, by.identity] = by
        if EventKind.APPROVAL_EXECUTED in kinds(result):
            self.executions[approval.number] += 1
            names = EffectRecord.decode(result.receipt.effects[0]).authors
            assert (names[0], owner(chain)) == (approval.asked.identity, first_owner)
            assert len(set(names)) > approval.required
            assert chain.now_us <= approval.expires_at_us
            # With the very keys that said yes, which must therefore still be good.
            authors = [self.signed[approval.number, name] for name in names]
            together = chain.sign(*approval.messages(), by=authors)
            assert judged(chain.execute(chain.payload(together)))[0].outcome == "COMMITTED"
        chain.append(raw)

    def decline(self) -> None:
        approval, by = self.chance.choice(self.approvals[-3:])[0], self.anybody()
        if declining(self.chain, approval, by).committed:
            self.signed.pop((approval.number, by.identity), None)

    def end_a_key(self) -> None:
        name = self.chance.choice([each for each in self.keys if "admin" not in each])
        admin = self.keys[f"{name.partition('/')[0]}/admin"]
        if self.chance.random() < 0.2:
            self.chain.submit(operations.revoke_identity(name), by=[admin])
            successor = f"{name}{len(self.keys)}"
            self.keys[successor] = admitted(self.chain, successor, Role.OPERATOR)
            return
        key = signer(f"key {self.chain.newest.header.height}").key
        if self.chain.submit(operations.rotate_key(name, key.public_key), by=[admin]).committed:
            self.keys[name] = Signer(name, key)

    def sign_together(self) -> None:
        self.chain.submit(self.operation(), by=[UTILITY, MAKER])

    def wait(self) -> None:
        self.chain.append(time_us=self.chain.now_us + self.chance.randrange(25 * DAY_US))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(4, 200))
def test_nothing_is_executed_twice_or_with_fewer_rights_than_signing_together_needs(chain, seed):
    walk = Walk(chain, seed)
    walk.ask()
    steps = [walk.ask, walk.approve, walk.decline, walk.end_a_key, walk.sign_together, walk.wait]
    for step in walk.chance.choices(steps, [5, 20, 1, 2, 1, 1], k=200):
        step()
    assert set(walk.executions.values()) == {1}
