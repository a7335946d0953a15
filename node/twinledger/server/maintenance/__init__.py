"""An operator's work on nodes: setting up, rotating keys, backing up, auditing and recovering.

This package never prints or prompts: the caller passes in the connection and the passphrase prompt.
It never changes the data of a node that it reads; it works on a copy.

Each task has one entry module. Read the one that you need, and then those named after it:

* ``joining``: a new member's keys and join file.
* ``node_setup``, with ``node_folder``: a new node's folder.
* ``node_check``, with ``network_check`` and ``findings``: tests before a start.
* ``node_status``: questions to running nodes.
* ``key_rotation``, with ``new_keys``: new keys and certificates.
* ``node_backup``, with ``backup_folder``, ``backup``, ``live_backup`` and ``content_backup``.
* ``auditing``: replays a stopped node's data, and tests those checks.
* ``recovery``, with ``recovery_files``: a new epoch after the loss of a quorum.

``joining``, ``node_status``, ``new_keys`` and ``recovery_files`` need only the extra `client`.
"""
