"""Serves a ``mirror`` to people and programs over HTTP, and signs for them if it is told to.

Both parts run in one process, which users know as the mirror. That is why the loggers here are
named `twinledger.mirror...`: operators filter by those names.

Read in this order: `web` (who is asking), `signing`, then `api`, `aas`, `explorer`, `public`,
`tiles`, `metrics` and `webhooks`. `access_log` and `request_log` record who did what. `running`
puts them together.
"""
