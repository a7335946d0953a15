"""Opens tables that are text, with Python's own libraries only.

Read in this order: ``delimited`` with ``aligned`` and ``wrappers`` (the cells), ``encodings`` with
``code_pages`` and ``stray_bytes`` (the characters), and ``nem`` (a format of meters).
"""
