"""Fetches proofs from the node, and checks that they say what the mirror says.

Read in this order: `proving` (fetching, within the principal's rights), `comparing` (a proof
against the tables), `response_verification` (a proof against the answer that a principal has).
"""
