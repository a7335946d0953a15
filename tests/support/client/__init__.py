"""Fake nodes and clocks for tests of the SDK.

``fake_node`` is a scriptable gRPC server, and ``proving_node`` adds proofs to it. ``clock`` moves
the SDK's time, and ``looped`` runs a test that is a coroutine.
"""
