"""Parts of a node that are tested without ports, and substitutes for their neighbours.

``led`` is a node whose role the test decides, and ``ordering`` builds on it. For whole nodes see
``tests.support.nodes``.
"""
