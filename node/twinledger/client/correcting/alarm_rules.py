"""Finds a rule whose alarms may rest on a series. Mirrors destroy those when it is erased.

An alarm outlasts its rule, and the state does not say which rules once bound a twin, or which twins
were once related. So every version of every rule counts, unless its own text rules that out.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from twinledger.client.plans.consequences.cache import all_rules
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.rules import RuleRecord
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.contracts import series_at, series_read_by
from twinledger.core.twins.rules.definitions import Definition, RuleKind
from twinledger.core.twins.rules.expressions import BEFORE, RELATED, path_in_twin
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.consortium_service_pb2 import ListRulesRequest

IGNORE_RULES: Final = "Look at the alarms. Then add --ignore-rules, or ignore_rules=True."
_VERSIONS_MAX: Final = 2_000
"""Each version that is neither accepted nor the newest takes a call of its own."""


async def find_alarm_rule(reads: Reads, twin_id: str, series: str) -> str | None:
    """Returns the id of such a version, or raises TOO_LARGE if there are too many to look at."""
    async with aclosing(_every_version(reads)) as versions:
        async for version in versions:
            if _may_have_read(read_definition(version.definition), twin_id, series):
                return version.id
    return None


async def _every_version(reads: Reads) -> AsyncGenerator[RuleRecord]:
    listed = await all_rules(reads, None)
    for version in listed:
        yield version
    newest = {version.name: version.latest for version in listed}
    if sum(newest.values()) - len(listed) > _VERSIONS_MAX:
        detail = f"the ledger has over {_VERSIONS_MAX:,} earlier versions of rules to look at"
        raise LedgerError(Code.TOO_LARGE, detail, next_step=IGNORE_RULES)
    seen = {(version.name, version.version) for version in listed}
    for name, latest in newest.items():
        for number in range(1, latest):
            if (name, number) not in seen:
                page = await reads.rule_page(ListRulesRequest(name=name, version=number), None)
                for version in page.versions:
                    if version.version == number:
                        yield version


def _may_have_read(rule: Definition, twin_id: str, series: str) -> bool:
    if rule.kind is not RuleKind.WHEN:
        return False
    sort, _, subject = rule.scope.partition("/")
    may_have_bound = sort != "twin" or subject == twin_id
    if may_have_bound and series in series_read_by(rule):
        return True
    silent = rule.second.silent if rule.second else ()
    paths = [path.removeprefix(BEFORE) for path in (*rule.paths, *silent)]
    return series in series_at(path_in_twin(path) for path in paths if path.startswith(RELATED))
