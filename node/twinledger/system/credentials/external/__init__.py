"""Identity keys that never enter this process: in ssh-agent, or in a PKCS#11 token.

Read in this order: ``reference`` (the key file that says where a key is), ``key`` (what both kinds
of signer share), ``ssh_agent``, ``pkcs11_uri`` (names a key and the library to load),
``pkcs11_token`` (needs the extra `pkcs11`, so it is imported on demand).
"""
