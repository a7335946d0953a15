"""Builds the manual in `docs` into a site, with Sphinx.

Read `conf` first. `navigation` derives the sidebar from the index pages; `commands`, `sdk` and
`rest` write the references from the code; `search` indexes the finished pages.
"""
