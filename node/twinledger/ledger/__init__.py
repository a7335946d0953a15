"""The public names for a ledger's JSON and its escaped names. Their code is in ``core.ledger``."""
