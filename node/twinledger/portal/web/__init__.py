"""The HTTP server: who is asking, and whether they may (docs/design/mirror.md).

The other parts use `settings`, `server`, `guard`, `principals` and `errors`.

To follow a request, read `connections`, `tls`, `guard`, `origins` (which site sent it), `admission`
(who did), `passwords` and `sessions`. `logins` is the file behind them, and `entrance` the form.
`owner` is the token and the link with which the owner of a devnet logs in.
`pages` ties NiceGUI's pages to their principals, `headers` restrains the browser, and `limits` has
the counters. `sso` is single sign-on.
`public_url` takes a proxy's sub-path off a request, and puts it on addresses.
`operator_files` reads settings and secrets, also for the webhooks.
`bodies` sends fixed files, such as `verifier_page`, with which a browser checks proofs itself.
"""
