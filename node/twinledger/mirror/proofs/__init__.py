"""Fetches proofs from the node or the archive, and checks that they say what the mirror says.

Read in this order: `proving` (which proof, within the principal's rights), `fetching` (from where),
`comparing` (a proof against the tables), `response_verification` (a proof against the answer that a
principal has).
"""
