"""Runs the code of an earlier release (``programs``) under a user's program."""
