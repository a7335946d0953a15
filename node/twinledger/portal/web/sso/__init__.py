"""Single sign-on by OpenID Connect (docs/operations/sso.md).

Read `configuration` (the operator's file, and which identity it gives a person), `provider` (the
requests to the provider, by Authlib), `claims` (what its answers say of a person) and `flow` (one
browser's trip there and back).
"""
