"""The HTTP server: who is asking, and whether they may (docs/design/mirror.md).

Start with `guard`, the gate that every request passes. The other parts of the portal also use
`settings`, `server`, `principals` and `errors`.

* Before the guard: `connections`, `tls` and `public_url` (a proxy's sub-path).
* Who sent a request: `origins` (which site) and `admission` (which person or program), with
  `passwords`, `sessions`, `sso` (single sign-on) and `owner` (the token of a devnet's owner).
* Logging in: `entrance` is the form, and `logins` the file of accounts.
* Answers: `headers` restrains the browser, and `pages` ties NiceGUI's pages to their principals.
  `bodies` sends fixed files, such as `verifier_page`.
* `limits` has rate limits and bounded caches. `operator_files` reads settings and secrets.
"""
