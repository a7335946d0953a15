"""The story `building`: four firms share the model of a house, and its history settles a dispute.

Read ``story`` first. ``house`` has the published files in ``data/`` and their shapes, ``drawing``
draws them, and ``dispute`` decides who pays.
"""
