"""EPCIS 2.0: the events of a supply chain, such as shipping and receiving.

Read in this order: ``plugin``, ``documents/`` (reads the files), ``importing/`` (turns events into
twins, custody and samples, and keeps them in a log), ``log_reader``, ``exporting``, and
``erasures`` (finds readings of which a log keeps a copy).
"""
