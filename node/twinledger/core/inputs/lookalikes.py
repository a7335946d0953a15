"""Compares names as people mistype them."""

from twinledger.core.ledger.escapes import path_name


def folded(path: str) -> str:
    """Returns a series' name without case and separators: `Heart_Rate` gives `heartrate`."""
    return "".join(filter(str.isalnum, path_name(path))).casefold() or path
