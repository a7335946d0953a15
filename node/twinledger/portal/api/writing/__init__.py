"""Plain writes, which the mirror signs with the caller's identity (docs/rest.md, Writing).

Read in this order: `routes` (each turns a request into an action of `signing`), `bodies` (the JSON
that they take), `requests` (the parameters and headers that all share), `answers` (running an
action, and reporting its outcome), and `declaring` (one statement for a route and its description).
"""
