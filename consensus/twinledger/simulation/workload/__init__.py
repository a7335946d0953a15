"""The clients of a world: ``requests``, ``clients``, ``history`` and ``linearizability``."""
