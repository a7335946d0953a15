"""Changes that need a vote of the members: members, rules, limits, namespaces, the protocol.

This folder holds their values and records. It never counts a vote or applies a change to the state;
``consortium.operations.governance`` does.

Read in this order:

    changes: what can be proposed.
    plan: the effect that a change would have.
    proposals: the records of proposals and their votes.
    protocol, features: the agreed protocol version, and what each version has.
    allowances: the bytes that each member may add to the ledger in a day.
"""
