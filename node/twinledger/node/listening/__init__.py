"""The ``node/listening`` package."""
