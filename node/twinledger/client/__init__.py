"""The Python SDK: submit transactions, read twins and blocks, watch updates.

Each thing that a client does is one call, to any node, which returns a record or raises a typed
error. Lost connections, busy nodes and changes of leader are handled inside: the same signed bytes
go to the next node until the deadline. The SDK never decides anything about the ledger, signs again
only what has had no effect, never raises a gRPC error, and never imports the server.

Read in this order:

* ``ledger``, the connected client, which ``connecting`` opens. Its groups of calls are ``twins``,
  ``models``, ``rules``, ``identities``, ``access``, ``custody``, ``predictions`` and
  ``operated_node``. ``twin_series`` is the part of ``twins`` for samples.
* The steps of single calls: ``commands`` (requests and answers), ``alarms`` and ``missed_alarms``,
  ``migrating``, ``series_reads``, and ``parsing`` (texts that a person typed).
* ``operations/`` and ``proofs`` build the operations to submit and the questions to prove; ``wire``
  builds their values and requests, and ``samples`` their batches. ``preparing`` builds the
  operations that need a read first.
* ``records/``: the results that calls return.
* ``connection/``: nodes, retries and errors.
* ``sending/`` and ``reading/``, which build on those two and do not import each other.
* ``plans/``: the form and the findings of one transaction. Every write passes through it.
* ``delivery/``: many transactions, in order or at once.
* ``content/``: private properties and files, which go to and come from their holders only.
  ``private_series/`` reads private samples from their holders, and carries segments to them.
* ``correcting/``, ``approvals/`` and ``typed/``, one feature each.
* ``governing/``: proposals, votes and upgrades, with the checks before them.
* ``blocking/``: the blocking client, generated from the asynchronous one.
* ``dtdl/`` and ``rule_text/``: the readers of models and of rules. ``offline`` uses them
  without a ledger.

The public names are listed once, in ``__init__.pyi`` (``stubs``). ``internal/`` lists the further
ones that twinledger's other parts use.
"""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
