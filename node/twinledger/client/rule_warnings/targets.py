"""Warnings for a rule that acts along a relationship, whose target retires or gets a second.

Parts are fitted and scrapped in bulk, so only the first few after each reading of the rules count.
"""

from collections.abc import Sequence

from twinledger.client.operations import Operation
from twinledger.client.records.twins import Twin
from twinledger.client.rule_warnings.cache import RuleCache, harmless, relationships_of
from twinledger.client.rule_warnings.rights import first_few
from twinledger.ledger.errors import Code, suppress_codes


async def of_relationships(cache: RuleCache, operations: Sequence[Operation]) -> list[str]:
    """Returns a warning for each rule that a transaction leaves without its one active target."""
    if not cache.following:
        return []
    relating = {each.relate.source_id for each in operations if each.relate.name in cache.following}
    retiring = {each.retire_twin.twin_id for each in operations} - {""}
    sources: dict[str, Twin] = {}
    for twin_id in sorted(relating | retiring)[: max(cache.target_reads_left, 0)]:
        cache.target_reads_left -= 1
        if twin_id in retiring:
            with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                sources |= {each.id: each for each in await cache.sources(twin_id)}
        elif twin := await cache.twin(twin_id):
            sources[twin_id] = twin
    return first_few(
        [
            f"The rule {rule.id} will fail whenever it fires on {harmless(twin.id)}: {fault}."
            for twin in sources.values()
            if twin.id not in retiring
            for rule in cache.binding(twin)
            for name in relationships_of(rule)
            if (fault := _fault(twin, name, operations, retiring))
        ]
    )


def _fault(twin: Twin, name: str, operations: Sequence[Operation], retiring: set[str]) -> str:
    """Returns why a rule can no longer follow a relationship after a transaction, if so."""
    before = {each.target_id for each in twin.relationships if each.name == name}
    after = set[str](before)
    for each in operations:
        if (each.relate.source_id, each.relate.name) == (twin.id, name):
            after.add(each.relate.target_id)
        elif (each.unrelate.source_id, each.unrelate.name) == (twin.id, name):
            after.discard(each.unrelate.target_id)
    if len(after) > 1:
        return f"it can follow only one {name}" if len(before) <= 1 else ""
    return f"its {name}, {min(after)}, is retired. Relate another" if after & retiring else ""
