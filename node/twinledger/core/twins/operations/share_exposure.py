"""Finds the operations that would give stored FHIR resources to a further member, unchecked.

Only a reader sees their security labels and narratives. So its client checks those, and then
declares the transaction, as ``exposure`` describes. No node orders such a share without that.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.content.records import find_content
from twinledger.core.twins.content.rights import holders_of
from twinledger.core.twins.operations.exposure import kept_out
from twinledger.core.twins.operations.parsed import ParsedOperation
from twinledger.core.twins.operations.series_exposure import with_asked
from twinledger.v1.content_pb2 import ShareContent

FHIR_TWIN_ID: Final = re.compile(r"fhir-([^:]+)(?::([a-z0-9]+))?-(patient|device)-[0-9a-f]{20}")
"""The id of a twin that a FHIR import has made, with its member, source and kind."""


def unchecked_share(state: StateView, operations: Sequence[ParsedOperation]) -> LedgerError | None:
    """Returns the refusal of the first such operation in a transaction that is not declared."""
    for index, operation in with_asked(operations):
        share = operation.value
        if operation.kind.message is not ShareContent or not needs_share_check(share.twin_id):
            continue
        content = find_content(state, share.twin_id, share.path)
        holders = content.present_holders if content else ()
        if holders_of(share.add).difference(holders):
            detail = (
                f"{share.path} of {share.twin_id} can hold FHIR resources with security labels and"
                " narratives. The command line and content.share check them. To give it to these"
                " readers as it is, add --public, or the option public of the SDK"
            )
            return kept_out(Code.BAD_REQUEST, index, detail)
    return None


def needs_share_check(twin_id: str) -> bool:
    """Returns whether nodes take a share of this twin only if its signer declares it checked."""
    return FHIR_TWIN_ID.fullmatch(twin_id) is not None
