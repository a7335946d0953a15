"""Finds the content that a name stands for, and the operations that change its readers."""

from collections.abc import Sequence

from twinledger.client import operations
from twinledger.client.operations import Operation
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import is_within
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.bindings import PrivateSeries


def records_named(twin: Twin, name: str) -> list[Content]:
    """Returns the records at or below a name. As a full path, it means nothing else."""
    exact = [content for content in twin.contents if not name or is_within(content.path, name)]
    if exact and "/" in name:
        return exact
    bare = [content for content in twin.contents if is_within(content.path.partition("/")[2], name)]
    return bare or exact


def series_named(twin: Twin, name: str) -> list[PrivateSeries]:
    """Returns the private series at or below a name, which may begin with ``telemetry/``."""
    return [
        series
        for series in twin.private_series
        if not name or is_within(series.name, name) or is_within(f"telemetry/{series.name}", name)
    ]


def left_by_erasure(twin: Twin, name: str) -> list[Finding]:
    """Returns warnings about what an erasure at or below a name leaves in the twin."""
    keys = [
        *((prop.section.value, prop.path) for prop in twin.properties),
        *(("telemetry", series.name) for series in twin.series),
    ]
    public = [
        f"{top}/{path}".removeprefix("reported/")
        for top, path in keys
        if not name or is_within(path, name) or is_within(f"{top}/{path}", name)
    ]
    texts = []
    if public:
        texts.append(
            "public values cannot be erased, since every member's node keeps them in its blocks."
            f" These stay: {', '.join(public)}."
        )
    if twin.partial:
        texts.append("this identity may not read all of the twin, and erases only what it sees.")
    return findings("STILL_STORED", texts, twin=twin.id)


def sharing_changes(
    twin_id: str, contents: Sequence[Content], readers: frozenset[str], *, adding: bool
) -> list[Operation]:
    """Returns an operation for each path whose readers change; BAD_READERS if there is none."""
    changes = []
    for content in contents:
        if adding and (added := sorted(readers.difference(content.readers))):
            changes.append(operations.share_content(twin_id, content.path, add=added))
        if not adding and (removed := sorted(readers.intersection(content.readers))):
            changes.append(operations.share_content(twin_id, content.path, remove=removed))
    # A misspelt subject must not pass for removed because another one was.
    present = {reader for content in contents for reader in content.readers}
    if not changes or not (adding or readers <= present):
        detail = (
            f"the readers of {contents[0].path} of {twin_id} are {', '.join(contents[0].readers)}"
        )
        detail += " already" if adding else ", and only those can be removed"
        raise LedgerError(Code.BAD_READERS, detail)
    return changes
