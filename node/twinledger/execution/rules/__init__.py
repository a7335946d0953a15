"""The execution of rules after a transaction; ``docs/formats``, "Rules", specifies it.

Read ``rule_pass`` first: it has the order of everything. ``book`` finds the rules that bind a twin,
and ``inputs`` reads a twin with a rule's rights. The decisions themselves are in ``twins.rules``.
"""
