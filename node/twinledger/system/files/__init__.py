"""Writes whole files so that a crash or a power cut never leaves half of one.

All code that creates or replaces a small file goes through this package. It knows nothing about
the content of a file.

Read in this order: ``durable`` (the writing and syncing; raises OSError), then ``user_files`` (the
same for files that a user names; raises LedgerError), and ``paths`` (whether a file is there).
``text`` undoes what editors and mail do to a file, and ``signed_files`` reads with it.
``settings`` reads a TOML file into a model, and needs pydantic. ``html_verifier`` writes the one
file whose content the package itself ships. ``extras`` tells how to install a library that a
format, a key or a command needs. ``platform`` holds what differs between Linux, macOS and Windows,
``windows`` its calls into that system, and ``shells`` the patterns and quotes of its shells.
``access_lists`` reads and narrows Linux's access lists. ``termination`` tidies up after SIGTERM.
"""
