"""Builders of operations (``wire``), heads and trees, and a check of refusals by code."""
