"""Votes decide who may register models under which ids, and whether twins need a model."""

from dataclasses import replace

import pytest

from tests.support.consortium.governed import World, admit, remove
from tests.support.execution.chain import MAKER, START_US, Chain, member
from tests.support.execution.hostile import ground, ruling, voting
from tests.support.ledger.wire import create, set_, update
from tests.support.twins.build import model
from twinledger.client import operations
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.governance.changes import GrantNamespaces
from twinledger.core.consortium.namespaces import GRANTS_MAX, holder_of, require_namespaces
from twinledger.core.consortium.rules import DEFAULT_RULES
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import Operation


def grant(member: str, *namespaces: str) -> GrantNamespaces:
    return GrantNamespaces(tuple(sorted(namespaces)), member)


def holder(world: World, model_id: str) -> str | None:
    return holder_of(world.consortium, model_id)[1]


def refusal(world: World, change: GrantNamespaces) -> Code:
    with pytest.raises(LedgerError) as refused:
        world.propose("a", change)
    return refused.value.code


def test_without_a_grant_an_id_belongs_to_the_member_that_its_first_segment_names():
    world = World.of(3)
    assert holder(world, "dtmi:b:x:Pump;1") == holder(world, "dtmi:b;1") == "b"
    assert holder(world, "dtmi:B:Pump;1") is holder(world, "dtmi:bb:Pump;1") is None


def test_the_longest_grant_decides_and_only_whole_segments_count():
    world = World.of(3)
    world.pass_(grant("a", "dtmi:com", "dtmi:c:Pump"))
    world.pass_(grant("b", "dtmi:com:example"))
    assert holder(world, "dtmi:com:example:deep:Pump;1") == "b"
    assert holder(world, "dtmi:com:examples:Pump;1") == "a"
    assert holder(world, "dtmi:c:Pump;2") == "a"
    assert holder(world, "dtmi:c:Valve;1") == "c"


def test_a_grant_is_moved_and_taken_back_and_then_leaves_no_trace():
    world = World.of(3)
    before = world.consortium.encode()
    world.pass_(grant("a", "dtmi:c"))
    world.pass_(grant("b", "dtmi:c"))
    assert holder(world, "dtmi:c:Pump;1") == "b"
    world.pass_(grant("", "dtmi:c"))
    assert holder(world, "dtmi:c:Pump;1") == "c"
    assert world.consortium.encode() == before


def test_a_newcomer_gets_nothing_that_was_granted_under_its_name():
    world = World.of(3)
    world.pass_(grant("a", "dtmi:com:example"))
    world.pass_(admit("com"))
    assert holder(world, "dtmi:com:example:Pump;1") == "a"
    assert holder(world, "dtmi:com:other:Pump;1") == "com"


def test_nobody_inherits_the_namespaces_of_a_removed_member_without_a_vote():
    world = World.of(4)
    world.pass_(grant("a", "dtmi:org"))
    world.pass_(grant("d", "dtmi:org:inner"))
    world.pass_(remove("d"))
    assert holder(world, "dtmi:org:inner:Pump;1") == "d"
    assert holder(world, "dtmi:d:Pump;2") is None
    assert refusal(world, grant("d", "dtmi:x")) is Code.MEMBER_NOT_FOUND
    world.pass_(grant("b", "dtmi:d", "dtmi:org:inner"))
    assert holder(world, "dtmi:d:Pump;2") == holder(world, "dtmi:org:inner:Pump;1") == "b"


def test_a_grant_takes_the_share_that_changes_rules_and_voids_what_was_planned_before():
    world = World.of(5)
    world.propose("a", grant("a", "dtmi:x"))
    world.propose("b", grant("b", "dtmi:x"))
    assert [world.vote(each, 1).kind for each in "cde"] == ["VOTED", "VOTED", "PROPOSAL_PASSED"]
    with pytest.raises(LedgerError, match="GROUND_MOVED"):
        world.vote("c", 2)


def test_a_grant_must_change_something_and_their_number_is_bounded():
    world = World.of(2)
    world.pass_(grant("a", *(f"dtmi:n{number}" for number in range(GRANTS_MAX))))
    assert refusal(world, grant("a", "dtmi:n1")) is Code.NO_CHANGE
    assert refusal(world, grant("", "dtmi:n1", "dtmi:b")) is Code.NO_CHANGE
    assert refusal(world, grant("a", "dtmi:more")) is Code.BAD_PROPOSAL
    world.pass_(grant("b", "dtmi:n1"))


@pytest.mark.parametrize(
    "namespaces",
    [
        *[(each,) for each in ("dtmi", "dtmi:", "dtmi:a:", "dtmi:a;1", "dtmi:a_", "dtmi:a\n")],
        *[(each,) for each in ("dtmi:a-b", "dtmi:3m", "dtmi:é", "com:a", "dtmi:" + "a" * 124)],
        (),
        ("dtmi:b", "dtmi:a"),
        ("dtmi:a", "dtmi:a"),
    ],
)
def test_malformed_namespaces_are_refused(namespaces: tuple[str, ...]):
    chain = Chain()
    proposal = operations.propose(ground(chain), GrantNamespaces(namespaces, "maker"))
    assert chain.outcome(proposal) == "BAD_PROPOSAL"


def test_a_refusal_advises_no_grant_that_would_take_from_a_member():
    world = World.of(4)
    world.pass_(grant("d", "dtmi:org"))
    world.pass_(remove("d"))
    wanted = ["dtmi:a:Own;1", "dtmi:b:Pump;1", "dtmi:org:x:Y;1", "dtmi:Valve;1"]
    with pytest.raises(LedgerError) as refused:
        require_namespaces(world.consortium, MemberName("a"), wanted)
    assert refused.value.detail.startswith("dtmi:b belongs to b; a needs a grant")
    assert "grant-namespace dtmi:Valve dtmi:org a --profile" in refused.value.detail


def test_the_holder_alone_registers_from_the_block_after_the_vote():
    chain, register = Chain(), operations.register_model(model("dtmi:utility:x:Pump;1"))
    chain.submit(operations.propose(ground(chain), grant("maker", "dtmi:utility:x")))
    deciding = chain.sign(voting(chain, 1, approve=True), by=[MAKER])
    _, early = chain.append(deciding, chain.sign(register, by=[MAKER]))
    assert early.outcome == chain.outcome(register) == "NAMESPACE_DENIED"
    assert chain.outcome(register, by=[MAKER]) == "COMMITTED"


def test_a_proof_says_whether_namespaces_are_given_or_taken_back():
    given, taken = (
        describe(operations.propose(bytes(32), grant(to, "dtmi:a", "dtmi:b")), done=True)
        for to in ("maker", "")
    )
    right = "proposed that the right to register models under dtmi:a and dtmi:b"
    assert given == f"{right} be given to the company maker"
    assert taken == f"{right} be taken back"


def test_a_genesis_file_can_require_models():
    rules = replace(DEFAULT_RULES, require_models=1)
    raw = build("strict", START_US, [member("utility", 7000)], rules=rules)
    assert Chain(genesis=Genesis.parse(raw)).outcome(create("pump")) == "MODEL_REQUIRED"


def test_models_are_required_of_new_twins_from_the_block_after_the_vote():
    chain = Chain()
    chain.submit(Operation(propose=Propose(ground=ground(chain), **ruling(1, "require_models"))))
    deciding = chain.sign(voting(chain, 1, approve=True), by=[MAKER])
    assert all(each.committed for each in chain.append(deciding, chain.sign(create("old"))))
    assert chain.outcome(create("new")) == "MODEL_REQUIRED"
    assert chain.outcome(operations.create_twin("new", model="a pump")) == "MODEL_REQUIRED"
    assert chain.outcome(update("old", set_("flow", "yes"))) == "COMMITTED"
    modelled = operations.create_twin("new", model="dtmi:utility:Pump;1")
    assert chain.outcome(modelled) == "MODEL_NOT_FOUND"
    assert chain.submit(operations.register_model(model("dtmi:utility:Pump;1")), modelled).committed
