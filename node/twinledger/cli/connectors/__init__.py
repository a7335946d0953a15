"""`twinledger connect`: runs and inspects the connectors between a plant and the ledger."""
