"""Refuses a question about a series or property that a twin does not have: it may be misspelt."""

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.reading.filtering import declarations
from twinledger.mirror.reading.series import samples
from twinledger.mirror.reading.view import View


def require_known(view: View, twin_id: str, path: str) -> None:
    """Raises SERIES_NOT_FOUND unless a twin has or had a value at a path, or its model has it.

    A hidden value is answered like one that does not exist.
    """
    twin = view.twin(twin_id)
    if samples.readable_key(view, twin, path) is not None:
        return
    if not declarations.of_path(view, path, frozenset([twin.model])):
        unknown = f"{twin_id} has no values of {path} that this identity may read"
        detail = next(samples.in_objects(view, twin, path), unknown)
        raise LedgerError(Code.SERIES_NOT_FOUND, detail.removesuffix("."))
