"""The node's listening ports, and their defence against floods of connections and bytes.

It works on sockets and connections. It never looks into a call; `calls` does that.

Read in this order:

    ports: the gRPC servers, and how their credentials change.
    connections: decides which connections are closed.
    activity: decides when the connections are inspected.
    ban_list: the kernel's filter for flooding addresses.
    channelz: finds the node behind a flooding connection.
"""
