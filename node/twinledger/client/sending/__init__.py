"""Signs transactions and sends them until their outcome is known.

A transaction is never signed twice: every retry sends the same bytes.

Read in this order: ``transactions`` (a signed transaction and its deliveries), ``sender`` (one at a
time), ``window`` and ``pipeline`` (many at once), ``combined_calls`` (a pipeline's retries at other
nodes), ``packing`` (many operations into few transactions), ``recording`` (samples, in order) and
``batcher`` (the same in the background).
"""
