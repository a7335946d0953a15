"""twinledger's own archive, which `export` writes and `import` loads into another ledger.

It is a stored format: ``docs/export.md`` specifies it, and every later release reads version 1.
Its writer is ``writers/archive``.

Read in this order: ``manifest`` (the files, and what the archive says about itself), ``reading``,
``sample_rows`` (the CSV of samples, in both directions) and ``earlier_models`` (their models).
"""
