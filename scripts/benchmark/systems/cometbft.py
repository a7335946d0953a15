"""Three local validators of CometBFT with its kvstore, set up for throughput, and their client.

The client sends all due transactions in one batch of `broadcast_tx_async`, and learns from one
small event for each block how many were committed. It takes them to be the oldest, because the
mempool is a queue.
"""

import asyncio
import base64
import http.client
import json
import os
import shutil
import subprocess
import time
from collections import deque
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from pathlib import Path
from typing import Any, Final

import click
from websockets.asyncio.client import connect

from scripts.benchmark.load import KEYS, PATIENCE_SECONDS, VALUE_BYTES, Driver, Workload, pipelined
from scripts.benchmark.machine import cache_folder
from scripts.benchmark.measuring import Servers
from twinledger.devnet.creation import HOST, free_ports

VERSION: Final = "v0.38.19"
NODES: Final = 3
SETTINGS: Final = {
    "proxy_app": "kvstore",
    "log_level": "error",
    "consensus.timeout_commit": "0s",
    "consensus.skip_timeout_commit": "true",
    "consensus.create_empty_blocks": "false",
    "consensus.peer_gossip_sleep_duration": "5ms",
    "p2p.flush_throttle_timeout": "1ms",
    "p2p.max_packet_msg_payload_size": "65536",
    "p2p.send_rate": "1000000000",
    "p2p.recv_rate": "1000000000",
    "p2p.pex": "false",
    "mempool.recheck": "false",
    "mempool.size": "20000",
    "mempool.cache_size": "100000",
    "storage.discard_abci_responses": "true",
    "tx_index.indexer": "null",
    "rpc.max_request_batch_size": "0",
    "rpc.max_body_bytes": "100000000",
}
"""Changes to its defaults, which pause a second between blocks and index everything."""

_POLL_SECONDS: Final = 0.1


def _program() -> Path:
    return cache_folder() / f"cometbft-{VERSION}" / "cometbft"


def provide() -> bool:
    """Builds CometBFT into the cache folder if it must and can; returns whether it is there."""
    if not _program().exists() and shutil.which("go"):
        click.echo(f"Building CometBFT {VERSION} in {_program().parent}, once.", err=True)
        command = ["go", "install", f"github.com/cometbft/cometbft/cmd/cometbft@{VERSION}"]
        environment = os.environ | {"GOBIN": str(_program().parent), "CGO_ENABLED": "0"}
        subprocess.run(command, env=environment, check=False)  # noqa: S603 - fixed arguments
    return _program().exists()


@asynccontextmanager
async def cluster(folder: Path) -> AsyncIterator[tuple[str, Servers]]:
    """Runs three validators in `folder`, and yields the address of the one that gets the load."""
    clients, peers = ([f"{HOST}:{port}" for port in free_ports(NODES)] for _ in range(2))
    _output("testnet", f"--v={NODES}", f"--o={folder}", f"--home={folder}")
    homes = [f"--home={folder}/node{number}" for number in range(NODES)]
    named = [f"{_output('show-node-id', home)}@{at}" for home, at in zip(homes, peers, strict=True)]
    with ExitStack() as stack:
        pids = []
        for number, home in enumerate(homes):
            own = {
                "rpc.laddr": f"tcp://{clients[number]}",
                "p2p.laddr": f"tcp://{peers[number]}",
                "p2p.persistent_peers": ",".join(named[:number]) or named[number],
            }
            process = stack.enter_context(_start(home, SETTINGS | own))
            stack.callback(process.kill)
            pids.append(process.pid)
            await _wait_for_height(clients[number], 0)
        await _wait_for_height(clients[0], 1)
        yield clients[0], Servers(pids[0], tuple(pids[1:]))


def _output(*arguments: str) -> str:
    return subprocess.check_output([_program(), *arguments], text=True).strip()  # noqa: S603 - fixed arguments


def _start(home: str, settings: dict[str, str]) -> "subprocess.Popen[bytes]":
    variables = {f"CMT_{name.replace('.', '_').upper()}": each for name, each in settings.items()}
    command = [str(_program()), "start", home]
    return subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.DEVNULL)  # noqa: S603 - fixed arguments


async def _wait_for_height(address: str, height: int) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        with suppress(ConnectionError), closing(http.client.HTTPConnection(address)) as connection:
            status = json.loads(_post(connection, json.dumps(_request("status"))))
            if int(status["result"]["sync_info"]["latest_block_height"]) >= height:
                return
        await asyncio.sleep(_POLL_SECONDS)
    raise TimeoutError(f"CometBFT at {address} did not reach height {height}")


def _request(method: str, **parameters: str) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}


def _post(connection: http.client.HTTPConnection, body: str) -> bytes:
    connection.request("POST", "/", body.encode())
    answer = connection.getresponse().read()
    if (position := answer.find(b'"error"')) >= 0:
        raise RuntimeError(f"CometBFT refused: {answer[position : position + 300]!r}")
    return answer


def _broadcast(number: int) -> str:
    """Returns the request for a new transaction; the kvstore's have the form key=value."""
    transaction = f"bench-{number % KEYS:04}={os.urandom(VALUE_BYTES // 2).hex()}".encode()
    return json.dumps(_request("broadcast_tx_async", tx=base64.b64encode(transaction).decode()))


@asynccontextmanager
async def transactions(address: str) -> AsyncIterator[Workload]:
    """Yields the workload of transactions that count as answered when a block has them."""
    waiting: deque[int] = deque()

    async def receive() -> list[int]:
        block = json.loads(await events.recv())["result"]["data"]["value"]
        return [waiting.popleft() for _ in range(int(block["num_txs"]))]

    def prepare(count: int) -> Driver:
        requests = [_broadcast(number) for number in range(count)]
        connection.close()  # the server may have closed it while it was idle

        async def send(numbers: list[int]) -> None:
            waiting.extend(numbers)
            batch = ",".join(requests[number] for number in numbers)
            await asyncio.to_thread(_post, connection, f"[{batch}]")

        return pipelined(send, receive)

    with closing(http.client.HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
        async with connect(f"ws://{address}/websocket", proxy=None, ping_interval=None) as events:
            await events.send(json.dumps(_request("subscribe", query="tm.event='NewBlockEvents'")))
            await events.recv()
            yield prepare
