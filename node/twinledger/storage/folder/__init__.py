"""The ``storage/folder`` package."""
