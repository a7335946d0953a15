"""Files, and what differs between operating systems.

Start with ``durable``. All code that creates or replaces a small file goes through it, so that a
crash or a power cut never leaves half of one. It raises OSError.

* Files that a user names: ``user_files`` (the same, but raises LedgerError), ``text`` (undoes
  what editors and mail do), ``signed_files``, ``settings`` (TOML; needs pydantic) and
  ``html_verifier`` (a file that the package ships).
* Stored data: ``paths`` (whether a file is there) and ``migration`` (from one format to the next).
* The machine: ``platform`` with ``windows`` and ``access_lists`` (Linux), ``shells`` (patterns and
  quotes), ``termination`` (tidies up after SIGTERM) and ``extras`` (names a missing library).
"""
