"""Sends many operations: packs them, sends them, and divides what is rejected."""
