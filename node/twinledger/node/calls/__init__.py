"""The ``node/calls`` package."""
