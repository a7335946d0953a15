"""Builders for tests and benchmarks of rules. The rules are written in their text."""

from functools import cache

from tests.support.execution.chain import UTILITY, Chain, Judged
from twinledger.client.operations import accept_rule, add_rule
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.state import decode_leaf
from twinledger.core.ledger.transaction import Signer
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.rule_pb2 import RuleDefinition

MODEL = "Machine"
"""The label for which a rule is, unless it is given another scope."""


@cache
def definition(body: str, name: str = "rule", scope: str = f'model "{MODEL}"') -> RuleDefinition:
    """A rule from the text after its scope, such as ``require flow >= 0``. Do not change it."""
    return parse_rule(f"rule {name} for {scope} {body}")


def adopted(rule: RuleDefinition, member: str = "utility", version: int = 1) -> list[Operation]:
    """The operations with which an admin of a member adds a rule and accepts it."""
    return [add_rule(rule, version), accept_rule(f"{member}/{rule.name}", version)]


def adopt(
    chain: Chain,
    body: str,
    name: str = "rule",
    scope: str = f'model "{MODEL}"',
    *,
    by: Signer = UTILITY,
    owner: Signer = UTILITY,
    version: int = 1,
) -> None:
    """One admin adds a rule, and the same or another accepts it; it is offered if it must be."""
    add, accept = adopted(definition(body, name, scope), by.identity.partition("/")[0], version)
    if by is not owner and any(a.HasField("create") for a in add.add_rule.definition.when.actions):
        add.add_rule.offered_to.append(owner.identity.partition("/")[0])
    results = chain.append(chain.sign(add, by=[by]), chain.sign(accept, by=[owner]))
    assert [each.outcome for each in results] == ["COMMITTED"] * 2, chain.newest.refusals


def fired(result: Judged) -> list[str]:
    """Each firing as ``utility/rule@1 pump``, followed by the error's code if it failed."""
    assert result.committed, result.outcome
    return [f"{each.rule} {each.twin_id} {each.code}".strip() for each in result.firings]


def reported(chain: Chain, twin_id: str, section: str = "reported") -> dict[str, object]:
    """The values of a twin's properties by their paths."""
    prefix = f"property/{twin_id}/{section}/".encode()
    records = {key.removeprefix(prefix): decode_leaf(raw) for key, raw in chain.state.scan(prefix)}
    return {key.decode(): each["value"] for key, each in records.items() if isinstance(each, dict)}
