"""Detached content: the bytes of private properties and files, which only their holders have.

The ledger says who may hold what; this folder makes the node's content store agree with it. All of
it follows from the state, never from blocks, and no fault here stops the node or delays consensus.

Read in this order: `authorization` (who may stage, read and fetch), `holdings` (the store as the
event loop uses it, with its bounds), `staging` (content from a client), `transfers` (content
between nodes, and its destruction), `alarms`.
"""
