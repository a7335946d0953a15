"""Reads building models: IFC by IfcOpenShell, and Brick by rdflib.

Read ``plugin`` first. ``child`` runs each library in a process of its own. In ``ifc``, ``step``
opens the file, ``property_sets`` and ``units`` give the values, and ``shapes`` the digests of the
geometry. ``brick`` reads Turtle, with the names of ``terms``.

The ids, paths and digests that they choose are stored in ledgers, and must not change.
"""
