"""The records that the SDK returns, and their conversion from protobuf messages.

Where the core has a record for a thing (`Consortium`, `IdentityRecord`, `Rule`, `Property`, `Event`
and others), the SDK returns that record. This folder defines only those that add something, such as
the height of a read. Nothing here calls a node.

Read in this order: ``receipts``, ``twins``, ``differences``, ``simulations``, ``chain``,
``access``, ``consortium``, ``evidence``, ``shortenings``, ``notebook``.
"""
