"""Signs transactions and sends them until their outcome is known.

A transaction is never signed twice: every retry sends the same bytes.

``sender`` and ``pipeline`` write to the same streams (``connection.shared_streams``), but retry
differently. A single call asks a second node when the first is late or full. A pipeline that did so
for each transaction would double the load of a ledger that is overloaded already. So it waits as a
refusal asks, probes a late node with one transaction, and moves to the next node as a whole. That
also lets it end an endless source when no node lets the client in.

Read in this order: ``transactions`` (a signed transaction and its deliveries), ``guards`` (what is
never signed), ``signing`` (alone or in groups), ``disclosure`` (which node may get it), ``sender``
(one for each call), ``window`` and ``pipeline`` (many for one call), ``packing`` (many operations
into few transactions), ``recording`` (samples, in order), ``dividing`` (after a rejection) and
``batcher`` (in the background). ``asking`` turns a call's transaction into an approval,
and ``consent`` holds the refusals that the call overrides.
"""
