"""A client in Python that uses the wire formats without the SDK."""
