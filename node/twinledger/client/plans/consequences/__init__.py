"""Warns when a transaction ends a rule, passes one by, or keeps one from working.

Every transaction of a client passes through here before it is sent or simulated, so a named method,
`submit` and each command give the same warnings. They rest on one node's unproven answers: a proof
would make a write wait for certification. They name only rules and models, which are public, and
what the caller may read of a twin.

Read in this order: ``lookout`` (which operations are examined, and what that may cost), ``cache``
(what it reads and remembers), then ``twin_changes``, ``rule_changes``, ``targets`` and
``new_data``, which find the warnings, and ``rights``, which the first three share.
``rule_checking`` compares the text of a rule with models, twins and other rules. ``terms`` says
what an owner agrees to, ``chains`` which rule waits in vain for another's effect, and ``firings``
what rules left undone after a transaction. ``open_approvals`` names those that a rule voids.
"""
