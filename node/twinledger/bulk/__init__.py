"""The files with which data enters and leaves a ledger. Nothing here talks to a node.

A reader turns a file into the records of ``records``, and ``client/importing`` compares those with
the ledger. No reader guesses: where a file has two meanings, it raises FILE_AMBIGUOUS and names the
option that decides. Libraries beyond Python's own are imported only for the files that need them.

Read in this order: ``records``, ``sources`` (recognizes a file and picks its reader), ``formats``
(the signatures), ``packages`` (opens zip, tar and gz within limits), ``tables/`` (CSV, spreadsheets
and Parquet), ``graphs/`` (Azure Digital Twins, Ditto and AAS) and ``archive/`` (twinledger's own).
``buildings/`` (IFC and Brick), ``epcis/`` and ``fhir/`` read the formats of industries.
Then ``questions`` (what a reader asks), and in ``tables/``: ``inquiries`` (finds all of them) with
``foresight``, ``first_rows`` (shown beside them) and ``siblings`` (answers within a package).
``option_kinds`` says how the options for tables combine.
"""
