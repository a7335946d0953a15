"""The node's listening ports, and their defence against floods of connections and bytes.

It works on sockets and connections. It never looks into a call: that is the job of `calls`.

Read in this order: `ports` (the gRPC servers, and how their credentials change), `connections`
(which connections are closed, and why), `activity` (when they are inspected), `ban_list` (the
kernel filter for flooding addresses), `channelz` (which node floods). `event_loop` keeps gRPC's
events flowing on a busy node.
"""
