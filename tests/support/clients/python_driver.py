"""The driver of the Python SDK. It is the reference for those in go/ and typescript/."""

import asyncio
import io
import itertools
import json
import os
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, aclosing
from datetime import datetime, timedelta, timezone
from typing import Any

from tests.support.clients.values import Native, from_json, to_json
from twinledger.client import (
    Cursor,
    Expired,
    Identity,
    Ledger,
    LedgerError,
    Operation,
    OutcomeUnknown,
    Profile,
    Rejected,
    SignedTransaction,
    TransactionReceipt,
    Twin,
    TwinUpdate,
    connect,
    operations,
)
from twinledger.core.ledger import escapes
from twinledger.system.consent import consenting

CYCLE: list[Any] = []
CYCLE.append(CYCLE)
NATIVES = {
    "a time with a zone": datetime(2025, 1, 1, 2, 0, 0, 5000, timezone(timedelta(hours=2))),
    "a plain integer": 13,
    "a plain fraction": 12.5,
    "an integer that is too large": 2**63,
    "invalid text": "a\ud800",
    "an invalid key": {"a\ud800": 1},
    "an invalid time": datetime(2025, 1, 1),  # noqa: DTZ001 - it has no zone
    "a function": print,
    "a cycle": CYCLE,
}
ESCAPES = {
    "twin": (escapes.escape_twin_id, escapes.twin_name),
    "path": (escapes.escape_path, escapes.path_name),
    "relationship": (escapes.escape_relationship, escapes.relationship_name),
}


class Signer:
    """Stands for a key that is kept elsewhere."""

    def __init__(self, identity: Identity) -> None:
        self.public_key = identity.public_key
        self.sign = identity.key.sign


class Calls:
    """The calls of a connected client. Operations and transactions are hex."""

    def __init__(self, ledger: Ledger, stack: AsyncExitStack, allow_implausible: bool) -> None:
        self.ledger, self.stack = ledger, stack
        self.allow_implausible = allow_implausible
        self.signed: dict[str, SignedTransaction] = {}
        self.updates: AsyncIterator[TwinUpdate]

    async def close(self) -> None:
        await self.stack.aclose()

    async def create(self, twin: str, **arguments: Any) -> Any:
        return receipt_json(await self.ledger.twins.create(twin, **arguments))

    async def update(self, twin: str, **arguments: Any) -> Any:
        return receipt_json(await self.ledger.twins.update(twin, **arguments))

    async def relate(self, twin: str, name: str, target: str, **arguments: Any) -> Any:
        return receipt_json(await self.ledger.twins.relate(twin, name, target, **arguments))

    async def record(self, twin: str, samples: Any, **arguments: Any) -> None:
        await self.ledger.twins.record(twin, samples, **arguments)

    async def command(self, twin: str, name: str, value: Any, within_seconds: float) -> Any:
        outcome = await self.ledger.twins.command(twin, name, value, within_seconds=within_seconds)
        result, error = to_json(outcome.result), outcome.error or ""
        return {"status": outcome.status, "result": result, "error": error}

    async def answer(self, twin: str, value: Any = None, error: str | None = None) -> Any:
        """Waits for a request, answers it, and returns it."""
        async with aclosing(self.ledger.twins.commands(twin)) as requests:
            request = await anext(requests)
        await self.ledger.twins.answer(request, value, error=error)
        return {"name": request.name, "value": to_json(request.value)}

    async def submit(self, operations: Sequence[str], **options: Any) -> Any:
        return receipt_json(await self.ledger.submit(*parsed(operations), **options))

    async def submit_many(self, operations: Sequence[str]) -> Any:
        """Streams one transaction for each operation; returns their receipts or errors in order."""
        results = [each async for each in self.ledger.submit_many(parsed(operations))]
        return [
            {"error": error_json(each.error)} if each.error else receipt_json(each.receipt)
            for each in sorted(results, key=lambda each: each.position)
        ]

    async def benchmark(self, count: int, window: int, twins: int, size: int) -> None:
        """Builds, signs and streams updates that set `size` random bytes. All must take effect."""
        noise = io.BytesIO(os.urandom(count * size))  # a call costs each language differently
        items = (
            operations.update_twin(f"bench-{each % twins:04}", set={"value": noise.read(size)})
            for each in range(count)
        )
        async for result in self.ledger.submit_many(items, window=window):
            if result.error:
                raise result.error

    async def sign(self, operations: Sequence[str], **options: Any) -> Any:
        transaction = self.ledger.sign(*parsed(operations), **options)
        self.signed[transaction.id.hex()] = transaction
        return {"id": transaction.id.hex(), "raw": transaction.raw.hex()}

    async def send(self, transaction: str) -> Any:
        """Sends a transaction of `sign`, or one whose outcome was unknown."""
        return receipt_json(await self.ledger.send(self.signed[transaction]))

    async def transaction(self, transaction: str) -> Any:
        """Returns a transaction's receipt, if it has one."""
        receipt = (await self.ledger.transaction(bytes.fromhex(transaction))).receipt
        return receipt and receipt_json(receipt)

    async def get(self, twin: str, **arguments: Any) -> Any:
        return twin_json(await self.ledger.twins.get(twin, **arguments))

    async def history(self, twin: str, after_version: int = 0) -> Any:
        updates = self.ledger.twins.history(twin, after_version=after_version)
        return [update_json(each) async for each in updates]

    async def watch(self, prefix: str, after: str) -> None:
        updates = self.ledger.watch(prefix=prefix, after=Cursor.parse(after))
        self.updates = await self.stack.enter_async_context(aclosing(updates))

    async def watched(self, count: int) -> Any:
        """Returns the watch's next updates."""
        return [update_json(await anext(self.updates)) for _ in range(count)]

    async def list(self, prefix: str) -> Any:
        return [twin_json(each) async for each in self.ledger.twins.list(prefix=prefix)]


def parsed(messages: Sequence[str]) -> list[Operation]:
    return [Operation.FromString(bytes.fromhex(each)) for each in messages]


def receipt_json(receipt: TransactionReceipt) -> Any:
    return {
        "transaction": receipt.transaction_id.hex(),
        "height": receipt.height,
        "cursor": str(receipt.cursor),
        "events": [[each.kind, each.subject, each.version] for each in receipt.events],
    }


def twin_json(twin: Twin) -> Any:
    return {
        **{name: getattr(twin, name) for name in ("id", "name", "model", "owner", "version")},
        "reported": to_json({escapes.path_name(path): it for path, it in twin.reported.items()}),
        "desired": to_json({escapes.path_name(path): it for path, it in twin.desired.items()}),
        "relationships": [
            [it.name, it.target_id, to_json(it.properties)] for it in twin.relationships
        ],
        "series": [[each.name, each.count, to_json(each.value)] for each in twin.series],
    }


def update_json(update: TwinUpdate) -> Any:
    return {
        "twin": update.twin_id,
        "version": update.version,
        "transaction": update.origin.transaction_id.hex(),
        "cursor": str(update.cursor),
        "changes": [[it.action, it.section, it.path, to_json(it.value)] for it in update.changes],
    }


def error_json(error: Exception) -> Any:
    types = (Rejected, Expired, OutcomeUnknown, LedgerError, type(error))
    return {
        "type": next(each for each in types if isinstance(error, each)).__name__,
        "code": getattr(error, "code", ""),
        "message": str(error),
        "fields": dict(getattr(error, "fields", {})),
        "height": error.receipt.height if isinstance(error, Rejected) else 0,
        "transaction": error.transaction_id.hex() if isinstance(error, OutcomeUnknown) else "",
    }


def escaped(kind: str, name: str) -> list[str]:
    """Returns a name's escape and the name that this stands for, or else the error's code."""
    escape, unescape = ESCAPES[kind]
    try:
        return [escape(name), unescape(escape(name))]
    except LedgerError as error:
        return [error.code]


clients: dict[int, Calls] = {}
numbers = itertools.count(1)


async def connected(
    profile: str, key: str, signer: bool = False, allow_implausible: bool = False, **options: Any
) -> int:
    identity, stack, number = Identity.load(key), AsyncExitStack(), next(numbers)
    identity = Identity(identity.name, Signer(identity)) if signer else identity
    connection = connect(profile=Profile.load(profile), identity=identity, **options)
    clients[number] = Calls(await stack.enter_async_context(connection), stack, allow_implausible)
    return number


async def run(call: str, client: int = 0, **arguments: Any) -> Any:
    if call == "connect":
        return await connected(**arguments)
    if call == "escape":
        return [escaped(arguments["kind"], each) for each in arguments["names"]]
    try:
        with consenting(allow_implausible=clients[client].allow_implausible):
            return await getattr(clients[client], call)(**arguments)
    except OutcomeUnknown as unknown:
        clients[client].signed[unknown.transaction_id.hex()] = unknown.transaction
        raise


def native(entries: dict[str, Any]) -> Any:
    value = from_json(entries)
    return NATIVES[value.name] if isinstance(value, Native) else value


async def serve(line: str) -> None:
    request = json.loads(line, object_hook=native)
    answer = {"id": request.pop("id")}
    try:
        answer["result"] = await run(**request)
    except Exception as error:  # noqa: BLE001 - the test judges it
        answer["error"] = error_json(error)
    print(json.dumps(answer), flush=True)


async def main() -> None:
    async with asyncio.TaskGroup() as tasks:
        while line := await asyncio.to_thread(sys.stdin.readline):
            tasks.create_task(serve(line))
        os._exit(0)


if __name__ == "__main__":
    asyncio.run(main())
