"""Reads one page of rules, as a node reports it or proven with the claim `state`.

The node's page names the rules. For a caller that may read everything, every member's acceptance
or its absence is then proven. Other callers are often refused proofs of absence, so a node can
hide an acceptance from them, but it can invent none.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.verified_access import check_denial
from twinledger.client.records.rules import RuleRecord, member_names, rule_names, versions_of
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.rules import listing
from twinledger.core.twins.rules.records import rule_key
from twinledger.v1.consortium_service_pb2 import ListRulesRequest


class RulePage(NamedTuple):
    """The listed versions of a page of rules, and the name after which more follow; else empty."""

    versions: list[RuleRecord]
    next_after_name: str


async def rule_page(
    session: Session,
    light: LightClient | None,
    request: ListRulesRequest,
    timeout_seconds: float | None,
) -> RulePage:
    """Returns a page of rules, which is proven if there is a light client."""

    async def attempt(node: RemoteNode, seconds: float) -> RulePage:
        page = await node.consortium.ListRules(request, timeout=seconds)
        state: Mapping[bytes, bytes] = {record.key: record.value for record in page.records}
        names = [request.name] if request.name else sorted(rule_names(state))
        if names and names[0] <= request.after_name:
            raise LedgerError(Code.ANSWER_UNPROVEN, "a page is not in order")
        if light is not None and names:
            state = await _proven(light, names, state, request.version, page.height, seconds)
        names = [name for name in names if rule_key(name) in state]
        if page.more and not names:
            raise LedgerError(Code.ANSWER_UNPROVEN, "no rule of a whole page can be proven yet")
        try:
            versions = [v for name in names for v in versions_of(name, state, request.version)]
        except LedgerError as error:
            raise LedgerError(Code.ANSWER_UNPROVEN, f"unreadable: {error.detail}") from None
        return RulePage(versions, names[-1] if page.more else "")

    return await session.read(attempt, timeout_seconds)


async def _proven(
    light: LightClient,
    names: Sequence[str],
    hint: Mapping[bytes, bytes],
    wanted: int,
    hint_height: int,
    seconds: float,
) -> dict[bytes, bytes]:
    """Returns the proven records of the given rules and of the consortium."""
    state = dict[bytes, bytes]()
    height = 0

    async def prove(keys: Iterable[bytes]) -> None:
        nonlocal height
        values, height = await light.state(
            keys, seconds, min_height=height, hint_height=hint_height
        )
        state.update({key: raw for key, raw in values.items() if raw is not None})

    await prove([CONSORTIUM_KEY])
    members = member_names(state)
    keys = [key for name in names for key in listing.changing_keys(name, members)]
    try:
        await prove(keys)
    except LedgerError as error:
        if error.code is not Code.ACCESS_DENIED:
            raise
        await check_denial(light, seconds)
        try:
            await prove(key for key in keys if key in hint)
        except LedgerError as again:
            if again.code is not Code.ACCESS_DENIED:
                raise
            raise LedgerError(Code.ANSWER_UNPROVEN, "it lists a rule that is not there") from None
    await prove(k for name in names for k in listing.version_keys(state.get, name, members, wanted))
    return state
