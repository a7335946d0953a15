"""The ``node/certifying`` package."""
