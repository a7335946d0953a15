"""Connectors between the protocols of a plant and the ledger."""
