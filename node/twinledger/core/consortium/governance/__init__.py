"""Changes that need a vote of the members: members, rules, limits, namespaces, the protocol.

This package holds their values and records. It never counts a vote or applies a change to the
state; ``consortium.operations.governance`` does.

Read in this order: ``changes`` (what can be proposed), ``protocol`` (the agreed version), ``plan``
(the effect of a change), ``proposals`` (the records of proposals and their votes).
"""
