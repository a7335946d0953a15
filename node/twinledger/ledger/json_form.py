"""Converts between JSON and a ledger's records and messages; see ``docs/json.md``."""

from twinledger.core.ledger.json_form import message_from_json, parse, to_json

__all__ = ["message_from_json", "parse", "to_json"]
