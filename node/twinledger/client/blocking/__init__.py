"""The blocking client: the same calls as the asynchronous one, over the same implementation.

``loop_thread`` runs an event loop in the background. ``generated`` wraps each asynchronous class in
calls to it; `scripts/gen_blocking` writes that file and `scripts/check` fails when it is stale.
"""
