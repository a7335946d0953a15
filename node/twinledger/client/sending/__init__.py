"""Signs transactions and sends them until their outcome is known.

A transaction is never signed twice: every retry sends the same bytes.

Read in this order: ``transactions`` (a signed transaction and its deliveries), ``signing`` (alone
or in groups), ``sender`` (one for each call), ``window`` and ``pipeline`` (many for one call),
``packing`` (many operations into few transactions), ``recording`` (samples, in order)
and ``batcher`` (the same in the background).
"""
