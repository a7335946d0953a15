"""The files that members pass around and sign: genesis files and join files.

This package parses and builds their bytes, and never reads or writes the disk.

Read in this order: ``signed_file`` (a body with signature lines), ``strict_json`` (the body's
JSON), ``member_json`` (a member's entry, which both files contain), ``join_file``, ``genesis``.
"""
