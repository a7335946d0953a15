"""The commands `twinledger twin` and `twinledger access`.

They turn arguments into calls of the SDK and print the results. They decide nothing about twins,
and only the command line imports them.

Read in this order: ``group`` (the `twin` group), ``writing``, ``reading``, ``proving``,
``samples``, ``totals``, ``devices``, ``access``; ``model_values`` serves writing and reading, and
``sample_types`` serves ``samples``.
"""
