"""Reads private series from their holders' nodes.

Read in this order: ``holder_calls`` (whom to ask), ``pages`` (the checked claims of a period),
``answers`` (samples and totals, joined with the public ones), ``excerpts`` (single segments),
``watching`` with ``late_segments``, ``latest``.
"""
