"""Writes what an export has read, in one of its formats. Nothing here talks to a node.

Read in this order: ``writer`` (what every format is given), ``destination`` (picks the format, and
makes the file appear whole or not at all), and then the formats: ``archive``, and
``tables`` with ``csv_files`` and ``workbook``.
"""
