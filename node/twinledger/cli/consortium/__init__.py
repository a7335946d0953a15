"""The commands for founding and governing a consortium, and for its identities.

Read in this order: ``keygen``, ``key_sources`` and ``identity`` (keys and identities), ``genesis``
(founding), ``group`` (the `consortium` group), ``changes`` and ``voting`` (proposals),
``rendering`` (their output), ``upgrading``, ``own_node``, ``allowances``, ``evidence`` and
``recover``. The checks before a vote are those of the SDK's `ledger.governance`.

``keygen`` is a file of its own so that it loads no network library.
"""
