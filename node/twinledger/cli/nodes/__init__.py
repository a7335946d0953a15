"""The `twinledger node` commands, which call ``server.maintenance``, the SDK and the server.

Read in this order: ``group`` (the table), ``setup``, ``run`` (init, run), ``check``, ``status``,
``operating`` (transfer-leadership, drain, shut-out), ``token``, ``rotation``, ``backup``,
``audit``.

Modules that need the extra `node` are imported inside the commands, so that help works without it.
"""
