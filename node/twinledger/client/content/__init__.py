"""Private properties and files: bytes that only the nodes of named members hold.

Bytes are sent to a node of the author's own member and to no other. Whatever comes back is checked
against the ledger's commitment, so any holder may be asked for it.

Read in this order: ``contents`` is `ledger.content`; ``selecting`` finds the paths of a name;
``staging`` sends; ``opening`` reads headers and values, and ``fetching`` files; ``status`` verifies
the holders' statements; ``private_paths`` keeps a private value from being sent in the clear;
``guards`` asks the installed formats before an erasure or a change of readers.
"""
