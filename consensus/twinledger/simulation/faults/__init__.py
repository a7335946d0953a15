"""The faults of a world: ``nemesis`` with ``partitions``, then ``targeted_faults`` and ``liar``."""
