"""The commands about private properties and files: `content`, and several of `twin`.

They call `ledger.content` and return an `Answer`.
docs/privacy.md describes them for their users.

Read in this order: ``arguments`` (the private part of `twin set`), ``files``, ``sharing`` (with
erasure), ``shortening``, ``status`` (the `content` group); ``rendering`` serves them.
"""
