"""Serves a ``mirror`` to people and programs over HTTP, and signs for them if it is told to.

Both parts run in one process, which users know as the mirror. That is why the loggers here are
named `twinledger.mirror...`: operators filter by those names.

Start with `running`, which puts everything together.

* Every request passes `web` (who is asking). A write also passes `signing`.
* What is served: `api` (REST), `aas` (Asset Administration Shells), `explorer` (pages for members),
  `public` (pages for anybody), `tiles` (the history for witnesses) and `metrics`.
* `webhooks` sends events out. `access_log` and `request_log` record who did what.
"""
