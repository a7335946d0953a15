"""The ``node/ordering`` package."""
