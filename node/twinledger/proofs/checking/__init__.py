"""Checks the parts of a bundle."""
