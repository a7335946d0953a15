"""Answers questions about relationships, with networkx."""
