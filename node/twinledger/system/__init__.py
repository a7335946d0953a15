"""What servers and clients both need from the machine and the network.

The parts are independent, so read the one that you need:

* ``files``: safe writes, settings, and the differences between operating systems.
* ``credentials``: keys, certificates, profiles and channels.
* ``rpc``: the errors of calls to a node.
* ``backoff``: restarts a connection or a process after growing pauses.
* ``node_status`` and ``metrics``: a node's status, and gauges for Prometheus.
* ``node_addresses``: mistakes in the addresses and certificates of nodes.
* ``warning``: passes findings to the calling program, or to the command that prints them.
* ``consent``: the refusals that the calling program or command has overridden.
* ``arguments``: checks of public functions' arguments against their annotations.
* ``plugins``: finds the installed formats and connectors.
"""
