"""Answers questions about relationships, with networkx.

Only the part of the network that a question needs is loaded, and only what the asking identity may
see. ``docs/graphs.md`` describes the questions for users.

Read in this order: `answers` (the limits of a question, and its result), `queries`, `loading`
(level by level from the tables), then `formats` (GraphML and SVG) and `layout`. The explorer's map
takes its content from `maps`, `routes` and `coordinates`.
"""
