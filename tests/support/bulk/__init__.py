"""Readers of files for the tests of imports."""
