"""Reads the cells of the spreadsheets that are not xlsx, with Python's own libraries only.

calamine could read xls and ods, but it hides errors and number formats, and allocates whatever a
file declares. A scan that guards against that has already read every cell.

Read in this order: ``grid`` (what they all become, within limits), ``xls`` with ``compound`` (its
container), ``xml_sheets`` (ods and Excel's XML of 2003) and ``html_tables``.
"""
