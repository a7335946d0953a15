"""Clients in Python and JavaScript that use the wire formats without the SDK."""
