"""Signs transactions and sends them until their outcome is known.

A transaction is never signed twice: every retry sends the same bytes.

Read in this order: ``transactions`` (a signed transaction and its deliveries), ``guards`` (what is
never signed), ``signing`` (alone or in groups), ``disclosure`` (which node may get it), ``sender``
(from node to node) and ``packing`` (many operations into few transactions).

``plain_values`` lists the paths of a transaction. ``path_checks`` says which of them are public,
and ``write_terms`` which series are private and for whom, both by the word of ``trusted`` nodes.
"""
