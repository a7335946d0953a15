"""Channels whose calls carry a read token, for tests that work on the generated stubs."""

from typing import Any, cast

import grpc

from twinledger.client import Identity
from twinledger.client.connection.read_tokens import ReadTokens, TokenChannel


def calling_as(
    identity: Identity, chain_id: bytes, node: str, channel: grpc.Channel
) -> grpc.Channel:
    """Wraps a channel to a node so that each call carries a token of this identity."""
    # The SDK's wrapper works for blocking and async channels; only the types differ.
    wrapped = TokenChannel(cast("Any", channel), node, ReadTokens(identity, chain_id))
    return cast("grpc.Channel", wrapped)
