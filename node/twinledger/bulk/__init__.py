"""Imports and exports: the files with which data enters and leaves a ledger.

A reader turns a file into ``records``, and ``importing/`` compares those with the ledger and sends
what it lacks. No reader guesses: where a file has two meanings, it raises FILE_AMBIGUOUS and names
the option that decides. Tables and archives are built in. Every other format is a plug-in.

Read in this order:

* ``records``: what every reader yields.
* ``sources`` picks a file's reader, by ``file_kinds`` and ``recognition``. ``packages`` opens zip,
  tar and gz within limits.
* ``formats``: the interface of a plug-in, which gets a ``source_file``. ``json_files`` and
  ``properties`` serve those that read JSON.
* ``tables/`` (CSV, spreadsheets and Parquet) and ``archive/`` (twinledger's own): the readers.
  ``questions`` are what they ask, and ``option_kinds`` says how their options combine.
* ``importing/``: `ledger.imports`.
* ``readings/``: `ledger.readings`, for a table of one series.
* ``exporting/``: `ledger.export`, with ``writers/``.

The names for authors of formats are listed in ``__init__.pyi``.
"""

from twinledger.client.stubs import lazy_names

__all__, __getattr__ = lazy_names(globals())
