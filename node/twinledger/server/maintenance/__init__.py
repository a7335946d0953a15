"""An operator's work on nodes: setting up, rotating keys, backing up, auditing and recovering.

This package never prints or prompts: the caller passes in the connection and the passphrase prompt.
It never changes the data of a node that it reads; it works on a copy.

Read in this order: ``joining`` (a new member's keys and join file), ``node_folder`` and
``node_setup`` (a new node's folder), ``node_check`` with ``network_check`` and ``findings`` (tests
before a start), ``node_status`` (questions to running nodes), ``new_keys`` and
``key_rotation``, then ``backup_folder``, ``backup`` and ``live_backup``, ``auditing``, and last
``recovery_files`` and ``recovery`` (after the loss of a quorum).

``joining``, ``node_status``, ``new_keys`` and ``recovery_files`` need only the extra `client`.
"""
