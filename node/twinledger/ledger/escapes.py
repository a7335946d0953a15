"""Converts between a plant's own names and a ledger's ids and paths; see ``docs/names.md``."""

from twinledger.core.ledger.escapes import escape_path, escape_twin_id, path_name, twin_name

__all__ = ["escape_path", "escape_twin_id", "path_name", "twin_name"]
