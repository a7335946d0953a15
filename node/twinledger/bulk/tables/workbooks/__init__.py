"""Opens spreadsheets.

Read in this order: ``sheets`` (the choice of a sheet), ``grid``, ``number_formats``, ``xlsx``,
``xls`` with ``compound``, ``xml_sheets`` and ``html_tables``. Only xlsx uses calamine, which hides
formulas' errors and number formats, and takes memory before a limit can be checked.
"""
