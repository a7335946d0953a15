"""Finds the content that a name stands for, and the operations that change its readers."""

from collections.abc import Sequence

from twinledger.client import operations
from twinledger.client.content.private_paths import is_within
from twinledger.client.operations import Operation
from twinledger.client.records.twins import Twin
from twinledger.ledger.errors import Code, LedgerError
from twinledger.twins.content.records import Content


def records_named(twin: Twin, name: str) -> list[Content]:
    """Returns the records at or below a name. As a full path, it means nothing else."""
    exact = [each for each in twin.contents if not name or is_within(each.path, name)]
    if exact and "/" in name:
        return exact
    bare = [each for each in twin.contents if is_within(each.path.partition("/")[2], name)]
    return bare or exact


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
