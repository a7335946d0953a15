"""The execution of rules after a transaction; ``docs/formats``, "Rules", specifies it.

Read ``rule_pass`` first: it has the order of everything. ``book`` finds the rules that bind a twin,
``inputs`` reads a twin with a rule's rights, ``turn`` shows a twin to a rule of the second edition,
and ``effects`` applies what rules do. The decisions themselves are in ``twins.rules``.
"""
