"""The commands `import` and `export`. The work itself is done by ``twinledger.bulk``.

Read in this order: ``exporting``, ``importing``, ``next_commands`` (the user's import with other
options), ``stops`` (what an import prints when it cannot go on) and ``interview`` (what it asks).
"""
