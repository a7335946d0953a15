"""Private properties and files in the agreed state: who may hold and read which version.

The state has only commitments. The bytes are with the nodes of the readers' members, which derive
all that they fetch, serve and destroy from these records.

Read ``records`` first, then ``rights``. The operations are in ``twins.operations.content``, and
the format of the bytes in ``ledger.content``.
"""
