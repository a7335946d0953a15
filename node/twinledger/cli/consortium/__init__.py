"""The commands for founding and governing a consortium, and for its identities.

Read in this order: ``keygen``, ``key_sources`` and ``identity`` (keys and identities), ``genesis``
(founding), ``group`` (the `consortium` group), ``changes`` and ``voting`` (proposals),
``rendering`` (their output), ``evidence``, ``recover``. The rules themselves are in the package
``consortium``.

``keygen`` is a file of its own so that it loads no network library.
"""
