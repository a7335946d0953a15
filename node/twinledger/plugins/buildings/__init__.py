"""Reads building models: IFC by IfcOpenShell, and Brick by rdflib.

``child`` runs each library in a process of its own. For IFC, read ``ifc`` first: ``step`` opens the
file, ``property_sets`` and ``units`` give the values, and ``shapes`` the digests of the geometry.
``brick`` reads Turtle.

The ids, paths and digests that they choose are stored in ledgers, and must not change.
"""
