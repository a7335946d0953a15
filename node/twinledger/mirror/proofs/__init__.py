"""Fetches proofs from the node, and checks that they say what the mirror says.

Read in this order: `proving` (fetching, within the visitor's rights), `comparing` (a proof against
the tables), `vouching` (a proof against the answer that a visitor has).
"""
