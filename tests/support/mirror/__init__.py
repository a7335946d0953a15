"""Mirrors, from a database alone to a real process.

``mirrored`` stores a chain in memory in a database, and ``story`` and ``plant`` fill it.
``followed`` adds a follower and a node, ``rig`` the API, and ``mirror_run`` is a process beside a
devnet. ``browser`` and ``screenshot`` open the explorer. ``receiving`` takes webhooks.
"""
