"""The commands `twinledger twin` and `twinledger access`.

They turn arguments into calls of the SDK and print the results. They decide nothing about twins,
and only the command line imports them.

Read in this order: ``group`` (the `twin` group), ``writing`` with ``model_values`` and
``public_page``, ``reading``, ``proving``, ``evidence``, ``samples`` with ``sample_types`` and
``file_comparison``, ``corrections``, ``totals``, ``devices``, ``access``.
"""
