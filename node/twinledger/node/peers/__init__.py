"""The ``node/peers`` package."""
