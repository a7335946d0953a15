"""The execution of rules after a transaction; ``docs/formats``, "Rules", specifies it.

Read ``rule_pass`` first: it has the order of everything. ``book`` finds the rules that bind a twin,
``inputs`` reads a twin with a rule's rights, ``turn`` and ``first_edition`` show a twin to a `when`
of either edition, ``memory`` keeps what it remembers, and ``effects`` applies what rules do. The
decisions themselves are in ``twins.rules``.
"""
