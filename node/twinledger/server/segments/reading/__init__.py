"""Answers the readers of private series from this node's files.

Read in this order: ``source`` (the files, and who may read them), ``pages`` (claims of a bounded
size), ``excerpts`` (a segment's samples for a watch), ``latest`` (a series' latest sample).
"""
