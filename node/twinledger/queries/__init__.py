"""Queries over the graph of twins. There is one: `trace`.

A query is a pure function over two callables from the caller, which return the relationships out
of and into one twin. So a query about a small neighbourhood never loads the whole graph, and it
works at any height that the caller can read. Nothing here opens a store, checks access rights, or
knows what a relationship means.
"""
