"""Signs transactions and sends them until their outcome is known.

A transaction is never signed twice: every retry sends the same bytes.

Read in this order: ``transactions`` (a signed transaction and its deliveries), ``guards`` (what is
never signed), ``signing`` (alone or in groups), ``disclosure`` (which node may get it), ``sender``
(from node to node) and ``packing`` (many operations into few transactions). ``consent`` holds the
refusals that a call overrides, and ``asking`` whether it runs inside `ask_for`.

``write_terms`` says which series are private and for whom, by the word of ``trusted`` nodes.
"""
