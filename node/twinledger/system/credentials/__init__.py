"""Keys, certificates, profiles and channels: what clients and nodes use to authenticate.

This package never loads a server library, and knows nothing about a running node.

Read in this order: ``key_files`` (private keys on disk), ``identity`` (a key that signs
transactions), ``external`` (such a key in ssh-agent or a PKCS#11 token), ``certificates`` and
``certificate_bytes`` (transport certificates), ``node_keys`` (a node's key folder), ``profile``
(the nodes that a client trusts), ``channels`` (gRPC channels that trust one certificate),
``diagnosis`` (why a TLS connection fails).
"""
