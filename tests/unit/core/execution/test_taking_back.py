"""Members can revert any rule or limit that they agree on, with the same commands."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Final

import pytest

from tests.support.execution.chain import START_US, Chain, member, signer
from twinledger.client import operations
from twinledger.client.connection.ledger_time import LIFETIME_US
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.governance.changes import AdmitMember, Change, ChangeRules
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import count, find_proposal
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.operations.kind import JOIN_FILE_BYTES_MAX
from twinledger.core.consortium.rules import DEFAULT_RULES, MEMBERS_MAX, RULE_RANGES, Rules
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.keys import SIGNATURE_SIZE
from twinledger.core.ledger.limits import DEFAULT_LIMITS, RANGES, Limits

DAY_US: Final = 86_400_000_000
MINUTE_US: Final = 60_000_000
DEFAULTS: Final = {**asdict(DEFAULT_RULES), **asdict(DEFAULT_LIMITS)}
ENDS: Final = {**RULE_RANGES, **RANGES}
LEAST, MOST = 0, 1


def agreed(names: Sequence[str], end: int, **others: int) -> Chain:
    """A chain whose rules and limits are all at one end, but for `others`."""
    numbers = {name: ends[end] for name, ends in ENDS.items()} | others
    rules = Rules(**{name: numbers[name] for name in RULE_RANGES})
    limits = Limits(**{name: numbers[name] for name in RANGES})
    members = [member(name, 1_000 + 10 * port) for port, name in enumerate(names)]
    return Chain(genesis=Genesis.parse(build("agreed", START_US, members, limits, rules)))


def decide(chain: Chain, change: Change) -> str:
    """Has one member after the other approve a change, within a day; returns the last outcome.

    The clocks of who signs and of who leads are a minute off, this way and that.
    """
    consortium = load_consortium(chain.state)
    ground = agreed_terms_hash(consortium, load_protocol(chain.state))
    pause_us, outcome = (DAY_US - MINUTE_US) // len(consortium.members), ""
    for turn, each in enumerate(consortium.members):
        if turn == 0:
            operation = operations.propose(ground, change)
        else:
            proposal = find_proposal(chain.state, count(chain.state))
            assert proposal is not None
            if proposal.decided_height:
                break
            operation = operations.vote(proposal.number, proposal.plan, approve=True)
        apart_us = 2 * MINUTE_US * (-1) ** turn
        expires_in_us = pause_us + LIFETIME_US + apart_us
        by = [signer(each.identity(each.admins[0]))]
        raw = chain.sign(operation, by=by, expires_in_us=expires_in_us)
        (result,) = chain.append(raw, time_us=chain.now_us + pause_us)
        outcome = result.events[0].kind if result.events else result.outcome
        if not result.committed:
            break
    return outcome


def changing(name: str, number: int) -> ChangeRules:
    change = ((name, number),)
    return ChangeRules(change) if name in RULE_RANGES else ChangeRules((), change)


def value(chain: Chain, name: str) -> int:
    consortium = load_consortium(chain.state)
    numbers: dict[str, int] = {**asdict(consortium.rules), **asdict(consortium.limits)}
    return numbers[name]


@pytest.mark.parametrize("others", [LEAST, MOST], ids=["others least", "others most"])
@pytest.mark.parametrize("end", [LEAST, MOST], ids=["least", "most"])
@pytest.mark.parametrize("name", ENDS)
def test_members_can_undo_a_limit_set_to_either_end_of_its_range(name: str, end: int, others: int):
    number, numbers = ENDS[name][end], {name: DEFAULTS[name]}
    if name == "max_transaction_bytes":
        numbers["max_block_bytes"] = ENDS["max_block_bytes"][MOST]
    chain = agreed("abcd", others, **numbers)
    if (name, end, others) == ("max_block_bytes", LEAST, MOST):
        assert decide(chain, changing(name, number)) == "BAD_PROPOSAL"
        return
    for wanted in (number, DEFAULTS[name]):
        if value(chain, name) != wanted:
            assert decide(chain, changing(name, wanted)) == "PROPOSAL_PASSED"
        assert value(chain, name) == wanted


@pytest.mark.slow
@pytest.mark.parametrize("end", [LEAST, MOST], ids=["least", "most"])
def test_the_largest_consortium_can_undo_all_limits_at_once_and_unanimously(end: int):
    names = [f"member-{number:02}" for number in range(MEMBERS_MAX)]
    chain = agreed(names, end, change_rules_percent=99)
    rules, limits = (
        tuple(sorted((name, DEFAULTS[name]) for name in ranges)) for ranges in (RULE_RANGES, RANGES)
    )
    assert decide(chain, ChangeRules(rules, limits)) == "PROPOSAL_PASSED"
    assert load_consortium(chain.state).limits == DEFAULT_LIMITS


def test_the_largest_join_file_fits_the_least_limits():
    chain, join_file = agreed("ab", LEAST), bytes(JOIN_FILE_BYTES_MAX)
    assert decide(chain, AdmitMember(join_file)) == "JOIN_INVALID"
    endorsement = KeyEndorsement("admin", bytes(SIGNATURE_SIZE))
    replacement = operations.replace_node("a-1", join_file, endorsement)
    assert chain.outcome(replacement, by=[signer("a/admin")]) == "JOIN_INVALID"
