"""Writes the Iceberg tables, in a child process, so that no store holds up the mirror.

Files are stored first, and count once the mirror has committed their names to its database. Any
other file is garbage, so a kill or a failure loses only work.

Read in this order: `draft` (a commit), `public` and `private` (which files change), `exporter`
(the order of jobs, and garbage) and `__main__` (the process).
"""
