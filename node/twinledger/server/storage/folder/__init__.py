"""A node's data folder: creating it, locking it, and opening its stores in the right order.

Starting a node never creates a folder.

Read in this order: ``data_folder``, then its small files: ``record`` (identity and boot number),
``last_exit`` and ``peer_memory``. ``migrations`` lists the formats, ``format_6`` is one step, and
``draft`` makes each step atomic. ``copy`` opens a working copy of a stopped node's folder.
"""
