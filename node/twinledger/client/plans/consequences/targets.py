"""Warnings for a rule that follows a relationship, whose target retires, goes or gets a second.

Parts are fitted and scrapped in bulk, so only the first few after each reading of the rules count.
"""

from collections.abc import Iterator, Sequence

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache, acting_along, harmless, read_along
from twinledger.client.plans.consequences.rights import failing, first_few
from twinledger.client.records.rules import RuleVersion
from twinledger.client.records.twins import Twin
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.twins.rules.deciding import NOTICE_UNRELATED
from twinledger.twins.rules.well_formed import read_definition


async def of_relationships(cache: RuleCache, operations: Sequence[Operation]) -> list[str]:
    """Returns a warning for each rule that a transaction leaves without its one active target."""
    if not cache.following:
        return []
    relating = {each.relate.source_id for each in operations if each.relate.name in cache.following}
    relating |= {it.unrelate.source_id for it in operations if it.unrelate.name in cache.following}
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
            f"The rule {rule.id} {fault}."
            for twin in sources.values()
            if twin.id not in retiring and not twin.retired
            for rule in await cache.binding(twin)
            for fault in _faults(rule, twin, operations, retiring)
        ]
    )


def _faults(
    rule: RuleVersion, twin: Twin, operations: Sequence[Operation], retiring: set[str]
) -> Iterator[str]:
    """Yields why a rule can no longer follow a relationship after a transaction."""
    definition, twin_id = read_definition(rule.definition), harmless(twin.id)
    acted, read = acting_along(definition), read_along(definition)
    for name in definition.relationships:
        before = {each.target_id for each in twin.relationships if each.name == name}
        after, is_unrelated = set[str](before), False
        for each in operations:
            if (each.relate.source_id, each.relate.name) == (twin.id, name):
                after.add(each.relate.target_id)
            elif (each.unrelate.source_id, each.unrelate.name) == (twin.id, name):
                is_unrelated |= each.unrelate.target_id in after
                after.discard(each.unrelate.target_id)
        fails = f"will fail whenever it fires on {twin_id}"
        if len(after) > 1 >= len(before) and name in acted | read:
            verb, _, rest = failing(definition, name, twin_id).partition(" ")
            yield f"will {verb.removesuffix('s')} {rest}: it can follow only one {name}"
        elif len(after) == 1 and after & retiring and name in acted:
            yield f"{fails}: its {name}, {min(after)}, is retired. Relate another"
        elif before and not after and name in acted:
            yield f"{fails}: it has no {name} any more. Relate another"
        elif before and not after and name in read:
            yield f"reads the {name} of {twin_id}, whose values will be missing. Relate another"
        if is_unrelated and rule.has_terms:
            yield f"raises the alarm {NOTICE_UNRELATED} on {twin_id}, which loses a {name}"
