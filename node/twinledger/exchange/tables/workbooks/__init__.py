"""Opens spreadsheets.

Read in this order: ``sheets`` (the choice of a sheet, and xlsx), ``number_formats``, ``grid`` (what
the other formats become), ``xls`` with ``compound``, ``xml_sheets`` and ``html_tables``. They do
without calamine, which hides formulas' errors and number formats, and takes memory before a limit
can be checked.
"""
