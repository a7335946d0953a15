"""The ``storage/log`` package."""
