"""`twinledger connect`: runs and inspects the connectors between a plant and the ledger.

Read ``group`` first. ``running`` makes a command of each installed connector, and ``inspecting``
has the commands that work on any of them.
"""
