"""Reads the values that users and devices give, and fits them to a model. It is pure."""
