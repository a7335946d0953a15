"""Imports: reads files whole, compares them with the ledger, and sends only what it lacks.

Planning writes nothing to the ledger. Running sends models, twins, relationships, samples and
retirements, in that order. No list of what is done is kept: a second run finds that out from the
ledger itself, so it may start from another file or after any interruption.

Read in this order: ``imports`` (the calls), ``plan`` (what they return), ``importer`` (the steps),
``staging`` and ``spool`` (the data that was read), ``planning`` with ``lookups`` (what the ledger
has), ``comparison`` and its three parts for twins, relationships and samples (``classifying``), and
then ``sample_writes`` and ``delivery`` with its ``journal``. ``findings`` and ``refused_file``
report what is left out. ``routes``, ``routing`` and ``route_steps`` replay the migrations of
exported twins. ``naming`` fits the files' names, and ``accounts`` counts what becomes of each row.
``reading`` fills the staging or gathers the questions, and ``first_samples`` shows what it read.
``answers`` finds the options that get a stopped plan going. ``recorded_hours`` reads the ledger's
samples, and ``second_names`` finds those that it has in another series. ``designs/`` revises
building models, as ``design_revisions`` reports. ``epcis/`` and ``fhir/`` are each a ``standard``.
``creations`` builds twins, and ``simulations`` tries a plan on a node.
"""
