"""Opens tables that are text, with Python's own libraries only.

Read in this order: ``opening``, ``encodings`` with ``code_pages`` (the characters), ``delimited``
with ``aligned`` and ``wrappers`` (the cells), and ``nem`` (a format of meters).
"""
