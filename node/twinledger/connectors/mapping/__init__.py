"""Maps the payload of a message to readings, for every connector that has a settings file.

Read in this order: ``settings`` (the shared tables), ``payloads``, ``clocks`` and ``remarks``.
"""
