"""The commands `twinledger twin` and `twinledger access`.

Each turns its arguments into a call of the SDK, and returns an `Answer`. They decide nothing about
twins, and only the command line imports them.

Read in this order: ``group`` (the `twin` group), ``writing`` with ``public_page``, ``reading``,
``proving``, ``evidence``, ``samples``, ``corrections``, ``totals``, ``devices``, ``custody`` and
``access``.
"""
