"""The story `building`: four firms share the model of a house, and its history settles a dispute.

Read ``story`` first. ``ifc`` reads the published files in ``house/``, ``drawing`` draws them, and
``dispute`` decides who pays. ``models.json`` has the types of the twins.
"""
