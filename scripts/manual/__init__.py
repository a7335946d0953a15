"""Builds the manual in `docs` into a site, with Sphinx.

Read `conf` first. `navigation` derives the sidebar from the index pages, and `commands`, `sdk` and
`rest` write the references from the code.
"""
