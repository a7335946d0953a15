"""The invariants of a world: ``observer``, then ``membership_checks`` and ``durability_checks``."""
