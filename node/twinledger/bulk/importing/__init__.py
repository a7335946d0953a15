"""Imports: reads files whole, compares them with the ledger, and sends only what it lacks.

Planning writes nothing to the ledger. Running sends models, twins, relationships, samples, private
content, retirements and rights, in that order. No list of what is done is kept: a second run finds
that out from the ledger itself, so it may start from another file or after any interruption.

Read in this order: ``imports`` (the calls), ``plan`` (what they return), ``importer`` (the steps).
Then the steps themselves:

* ``reading`` fills the ``staging`` and its ``spool``, or gathers the questions. ``naming`` fits the
  files' names, and ``accounts`` counts what becomes of each row.
* ``planning`` builds a ``comparison`` from ``lookups`` of the ledger, by ``graph/`` and
  ``samples/``, and ``simulations`` tries it on a node. ``new_twins`` doubts mistyped ids.
* ``findings`` and ``refused_file`` report what is left out, and ``answers`` finds the options that
  get a stopped plan going.
* ``delivery`` sends, with its ``journal``, the ``sample_writes`` and ``corrections``. ``routes``
  and ``route_steps`` replay the migrations of exported twins.

``rights`` and ``private_content`` compare and send what only an archive has.
``designs/`` revises building models, by their ``design_versions``, as ``design_revisions`` reports.
A format that plans its entries itself supplies a ``format_planner``.
"""
