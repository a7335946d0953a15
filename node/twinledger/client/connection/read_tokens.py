"""Creates the tokens that authenticate a client's calls, and attaches one to every call."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import grpc.aio

from twinledger.client.connection.failures import NotSigned
from twinledger.client.connection.slow_keys import LateCall, in_thread, is_slow, turn_of
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.read_token import (
    BOOTSTRAP_METHOD,
    METADATA_KEY,
    PROTOCOL_METADATA_KEY,
    make_token,
)
from twinledger.system.credentials.identity import Identity

_RENEW_SECONDS: Final = 20.0
"""A token is reused for a third of its lifetime, which leaves the rest for clock skew."""

_PROTOCOL: Final = (PROTOCOL_METADATA_KEY, str(NEWEST_VERSION))

Metadata = tuple[tuple[str, str | bytes], ...]


@dataclass(slots=True)
class ReadTokens:
    """The tokens of one identity on one chain.

    Attributes:
        identity: The caller; None for an anonymous client, which no node answers.
        chain_id: The chain's id, 32 bytes; empty until it is known.
        signing_seconds: The time that signing tokens has taken; a key may wait for a person.
    """

    identity: Identity | None
    chain_id: bytes = b""
    signing_seconds: float = field(default=0.0, init=False)
    _cache: dict[tuple[str, str], tuple[int, Metadata]] = field(default_factory=dict)
    """The tokens by node and method, with their times."""
    _pending: dict[tuple[str, str], "asyncio.Task[Metadata]"] = field(default_factory=dict)
    """The tokens that a slow key is signing."""
    _pending_since: float = 0.0

    @property
    def pending_seconds(self) -> float:
        """The time of the present wait for a slow key, which `signing_seconds` lacks so far."""
        return time.monotonic() - self._pending_since if self._pending else 0.0

    def learn_chain(self, chain_id: bytes) -> None:
        """Sets the chain for all later tokens."""
        self.chain_id = chain_id
        self._cache.clear()

    def metadata(self, node: str, method: str) -> "Metadata | asyncio.Task[Metadata]":
        """Returns the gRPC metadata for a call of `method` at `node`; with a slow key, its task.

        Raises:
            NotSigned: the key failed.
        """
        identity = self.identity
        key = (node, method)
        if identity is None:
            return ()
        if key in self._pending:  # until its calls have started, which no later one may overtake
            return self._pending[key]
        # By the wall clock, as nodes judge it: the monotonic one stands still during a sleep.
        issued_us, metadata = self._cache.get(key, (0, ()))
        if 0 <= time.time_ns() // 1000 - issued_us < _RENEW_SECONDS * 1e6:
            return metadata
        if is_slow(identity):
            return self._begin(identity, key)
        started_at = time.monotonic()
        try:
            self._cache[key] = self._make(identity, *key)
        finally:
            self.signing_seconds += time.monotonic() - started_at
        return self._cache[key][1]

    def _begin(self, identity: Identity, key: tuple[str, str]) -> "asyncio.Task[Metadata]":
        async def sign() -> Metadata:
            chain_id = self.chain_id
            token = await in_thread(partial(self._make, identity, *key))
            if chain_id == self.chain_id:
                self._cache[key] = token
            return token[1]

        def end(task: "asyncio.Task[Metadata]") -> None:
            if len(self._pending) == 1:
                self.signing_seconds += self.pending_seconds
            del self._pending[key]
            if not task.cancelled():
                task.exception()  # the calls that still wait raise it

        if not self._pending:
            self._pending_since = time.monotonic()
        task = self._pending[key] = asyncio.create_task(sign())
        task.add_done_callback(end)
        return task

    def close(self) -> None:
        """Stops waiting for a slow key."""
        for task in self._pending.values():
            task.cancel()

    def _make(self, identity: Identity, node: str, method: str) -> tuple[int, Metadata]:
        # A client learns and checks the chain with GetConsortium, so that token names none.
        chain_id = b"" if method == BOOTSTRAP_METHOD else self.chain_id
        try:
            with turn_of(identity):
                now_us = time.time_ns() // 1000
                token = make_token(identity.key, identity.name, chain_id, node, method, now_us)
        except LedgerError as error:
            raise NotSigned(error.code, error.detail) from error
        except Exception as error:  # a program's own signer may raise anything, even its PIN
            raise NotSigned(Code.KEY_UNAVAILABLE, f"it raised {type(error).__name__}") from error
        return now_us, ((METADATA_KEY, token), _PROTOCOL)


@frozen
class TokenChannel:
    """A channel for generated stubs that adds a token to every call.

    gRPC's interceptors are not used: they cost a task per call and prevent writing to a stream.
    """

    channel: grpc.aio.Channel
    node: str
    tokens: ReadTokens

    def unary_unary(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Returns a callable for one request and one response."""
        return self._with_token(method, self.channel.unary_unary(method, *args, **kwargs))

    def unary_stream(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Returns a callable for one request and a stream of responses."""
        return self._with_token(method, self.channel.unary_stream(method, *args, **kwargs))

    def stream_unary(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Returns a callable for a stream of requests and one response."""
        return self._with_token(method, self.channel.stream_unary(method, *args, **kwargs))

    def stream_stream(self, method: str, *args: Any, **kwargs: Any) -> Callable[..., Any]:
        """Returns a callable for a stream of requests and a stream of responses."""
        return self._with_token(method, self.channel.stream_stream(method, *args, **kwargs))

    def _with_token(self, method: str, call: Callable[..., Any]) -> Callable[..., Any]:
        def with_token(*args: Any, **kwargs: Any) -> Any:
            metadata = self.tokens.metadata(self.node, method)
            if isinstance(metadata, tuple):
                return call(*args, metadata=metadata, **kwargs)
            return LateCall(metadata, lambda signed: call(*args, metadata=signed, **kwargs))

        return with_token
