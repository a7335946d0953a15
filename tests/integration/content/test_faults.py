"""Kills, partitions, full disks and damage while content is under way between real nodes.

Nothing acknowledged is lost, and nothing reaches a node that is not named.
"""

import asyncio
import os
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import grpc
import pytest

from tests.integration.content.holders import (
    AUTHOR,
    FILE,
    OUTSIDER,
    READER,
    THIRD,
    Holders,
    attach,
    code_of,
    readers,
    running_holders,
    states,
    until,
)
from tests.support.storage.disks import fill, small_disk
from tests.support.storage.items import files_in, flip
from twinledger.client import Code, LedgerError, connect_sync
from twinledger.client import operations as op
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.twins.access_rules import Permission
from twinledger.system.credentials.channels import open_channel
from twinledger.system.credentials.key_files import passphrase_of_environment
from twinledger.system.credentials.node_keys import read_transports
from twinledger.system.rpc import from_rpc
from twinledger.v1.holder_service_pb2_grpc import HolderServiceStub

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Holders]:
    with running_holders(tmp_path_factory.mktemp("faults")) as holders:
        yield holders


@pytest.fixture
def holders(running: Holders) -> Iterator[Holders]:
    """All nodes up and all links healed. Afterwards, the member that is never named has nothing."""
    running.links.heal()
    running.up()
    yield running
    assert list(running.store(OUTSIDER).all_items(tidy=False)) == []


@pytest.mark.parametrize("killed", [READER, AUTHOR])
def test_a_transfer_resumes_after_either_end_was_killed(holders, killed):
    twin_id = holders.new_twin()
    with holders.fault(AUTHOR, "stall"):
        attach(holders, twin_id, READER, copies=1)
        holders.await_stalled(READER, twin_id)
        holders.kill(killed)
    holders.up()
    holders.await_file(READER, twin_id)
    assert holders.served(AUTHOR, twin_id)[-1] == (READER, 2)


def test_acknowledged_content_outlives_its_authors_node_and_comes_back_to_it(holders):
    twin_id = holders.new_twin()
    holders.kill(THIRD)
    attach(holders, twin_id, READER, THIRD)
    holders.kill(AUTHOR)
    holders.kill(READER)
    for name in ("content", "content-keys"):
        shutil.rmtree(holders.folder(AUTHOR) / name)
    holders.up()
    holders.await_file(THIRD, twin_id)
    holders.await_file(AUTHOR, twin_id)


def test_staging_goes_to_another_holder_when_the_first_is_killed_under_way(holders):
    twin_id = holders.new_twin()
    with ThreadPoolExecutor(1) as thread:
        with holders.fault(AUTHOR, "stall"):
            attaching = thread.submit(attach, holders, twin_id, READER, THIRD)
            first, _ = until(lambda: holders.served(AUTHOR, twin_id))[0]
            holders.await_stalled(first, twin_id)
            holders.kill(first)
            assert not attaching.done()
        attaching.result()
    (other,) = {READER, THIRD} - {first}
    assert holders.stored(other, twin_id) == FILE


def test_staging_with_too_few_copies_names_the_holder_and_commits_nothing(holders):
    twin_id = holders.new_twin()
    holders.kill(READER)
    with pytest.raises(LedgerError, match=f"{READER}: CONNECTION_LOST") as refused:
        attach(holders, twin_id, READER)
    assert refused.value.code is Code.HOLDER_REFUSED
    with holders.client(AUTHOR) as author:
        assert author.content.find(twin_id) == []


def test_staging_while_the_own_node_is_down_says_that_no_other_node_will_do(holders):
    twin_id, layout = holders.new_twin(), holders.devnet.layout
    identity = layout.identity(f"{AUTHOR}/admin")
    with connect_sync(profile=layout.profile, identity=identity) as author:
        holders.kill(AUTHOR)
        until(author.linearize)
        with pytest.raises(LedgerError, match="go only to your own member's node") as refused:
            author.content.set(twin_id, {"price": 4217}, readers=readers(READER), timeout_seconds=5)
        assert refused.value.code is Code.CONNECTION_LOST
        assert author.content.find(twin_id) == []
    assert holders.items(READER, twin_id) == []


def test_a_transfer_that_a_partition_cuts_is_finished_afterwards(holders):
    twin_id = holders.new_twin()
    with holders.fault(AUTHOR, "stall"):
        attach(holders, twin_id, READER, copies=1)
        holders.await_stalled(READER, twin_id)
        holders.links.isolate(f"{READER}-1")
    with holders.client(AUTHOR) as author:
        author.submit(op.create_twin(f"{twin_id}-meanwhile"))
        assert states(author, twin_id)[READER] == "unknown"
    holders.links.heal()
    holders.await_file(READER, twin_id)


def test_a_holder_that_was_cut_off_confirms_an_erasure_only_once_it_has_destroyed(holders):
    twin_id = holders.new_twin()
    attach(holders, twin_id, READER)
    holders.links.isolate(f"{READER}-1")
    with holders.client(AUTHOR) as author:
        author.content.erase(twin_id, "scan")
        until(lambda: states(author, twin_id) == {AUTHOR: "destroyed", READER: "asked"})
        assert holders.stored(READER, twin_id) == FILE
        holders.links.heal()
        until(lambda: READER in holders.store(AUTHOR).kept_statements(twin_id, "file/scan"))
        assert holders.items(READER, twin_id) == []
        holders.kill(READER)
        until(lambda: states(author, twin_id) == {AUTHOR: "destroyed", READER: "destroyed"})


def test_a_reader_that_is_removed_under_way_destroys_its_part_and_gets_no_more(holders):
    twin_id = holders.new_twin()
    with holders.client(AUTHOR) as author:
        with holders.fault(AUTHOR, "stall"):
            attach(holders, twin_id, READER, copies=1)
            holders.await_stalled(READER, twin_id)
            author.content.unshare(twin_id, "scan", readers(READER))
            until(lambda: not holders.items(READER, twin_id))
        until(lambda: states(author, twin_id) == {AUTHOR: "holds", READER: "destroyed"})
    assert holders.items(READER, twin_id) == []


def test_a_holder_that_rebuilds_its_chain_keeps_what_it_was_given_later(holders):
    twin_id = holders.new_twin()
    attach(holders, twin_id)
    with holders.client(AUTHOR) as author:
        author.content.share(twin_id, "scan", readers(THIRD))
        holders.await_file(THIRD, twin_id)
        holders.kill(THIRD)
        fetches = holders.served(AUTHOR, twin_id)
        shutil.rmtree(holders.folder(THIRD) / "data" / "chain")
        holders.up()
        until(lambda: states(author, twin_id)[THIRD] == "holds")
    assert holders.served(AUTHOR, twin_id) == fetches


def test_a_holder_that_drips_loses_its_turn_to_the_next(holders):
    twin_id = holders.new_twin()
    attach(holders, twin_id, READER)
    holders.kill(THIRD)  # it then remembers no failure, and asks the author's node first
    with holders.fault(THIRD, "impatient"):
        holders.up()
    with holders.client(AUTHOR) as author, holders.fault(AUTHOR, "drip"):
        author.content.share(twin_id, "scan", readers(THIRD))
        holders.await_file(THIRD, twin_id)
    assert THIRD in dict(holders.served(READER, twin_id))


def test_an_owner_that_holds_nothing_collects_confirmations_also_after_a_restart(holders):
    with holders.client(OUTSIDER) as owner, holders.client(AUTHOR) as author:
        owner.submit(op.create_twin("lent"))
        owner.access.grant("lent", f"member:{AUTHOR}", [Permission.READ, Permission.WRITE])
        attach(holders, "lent", READER)
        holders.kill(READER)
        author.content.erase("lent", "scan")
        until(lambda: AUTHOR in holders.store(OUTSIDER).kept_statements("lent", "file/scan"))
    time.sleep(1)  # or the node would execute the erasure again
    holders.kill(OUTSIDER)
    holders.up()
    until(lambda: READER in holders.store(OUTSIDER).kept_statements("lent", "file/scan"))


def test_a_member_cannot_leave_a_file_to_holders_that_do_not_have_it_yet(holders):
    twin_id = holders.new_twin()
    with holders.client(AUTHOR) as author:
        leave = partial(author.content.unshare, twin_id, "scan", readers(AUTHOR))
        with holders.fault(AUTHOR, "stall"):
            attach(holders, twin_id, READER, copies=1)
            assert code_of(leave) is Code.CONTENT_UNAVAILABLE
        until(leave)
    assert holders.stored(READER, twin_id) == FILE


def test_a_node_cannot_fetch_under_another_nodes_name(holders):
    twin_id, layout = holders.new_twin(), holders.devnet.layout
    attach(holders, twin_id, READER)
    (item,) = holders.items(AUTHOR, twin_id)
    author, outsider = (
        read_transports(holders.folder(each) / "keys", passphrase_of_environment)[0]
        for each in (AUTHOR, OUTSIDER)
    )

    async def refusal(claimed: str) -> Code:
        address = layout.node(f"{AUTHOR}-1").peer_address
        async with open_channel(address, author.certificate, outsider) as channel:
            call: Any = HolderServiceStub(channel).FetchContent(
                holders.fetch(claimed, item.reference)
            )
            with pytest.raises(grpc.aio.AioRpcError) as refused:
                await anext(aiter(call))
        return from_rpc(refused.value, address).code

    assert asyncio.run(refusal(READER)) is Code.PEER_CERTIFICATE
    assert asyncio.run(refusal(OUTSIDER)) is Code.NOT_A_READER


@pytest.mark.parametrize("finder", ["a read", "scrubbing"])
def test_a_damaged_chunk_is_fetched_again(holders, finder):
    twin_id, folder = holders.new_twin(), holders.folder(READER) / "content"
    attach(holders, twin_id, READER)
    (file,) = [
        path
        for path in files_in(folder)
        if path.stat().st_size > len(FILE) and twin_id.encode() in path.read_bytes()[:1024]
    ]
    flip(file, 3 * CHUNK_BYTES + CHUNK_BYTES // 2)
    assert code_of(lambda: holders.stored(READER, twin_id)) is Code.CONTENT_DAMAGED
    if finder == "scrubbing":
        holders.kill(READER)
        with holders.fault(READER, "scrub"):
            holders.up()
    else:
        with holders.client(READER) as reader:
            until(lambda: b"".join(reader.content.stream(twin_id, "scan")) == FILE)
    holders.await_file(READER, twin_id)
    assert holders.served(AUTHOR, twin_id)[-1] == (READER, 3)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a small file system")
def test_a_disk_that_fills_up_under_way_raises_an_alarm_and_stops_nothing_else(holders):
    twin_id, folder = holders.new_twin(), holders.folder(THIRD) / "content"
    folder.mkdir(exist_ok=True)
    with small_disk(folder):
        with holders.fault(AUTHOR, "stall"):
            attach(holders, twin_id, THIRD, copies=1)
            holders.await_stalled(THIRD, twin_id)
            ballast = fill(folder, 0)
        alarm = LedgerError(Code.CONTENT_DISK_FULL).message
        until(lambda: alarm in holders.warnings(THIRD))
        with holders.client(THIRD) as third:
            third.submit(op.create_twin(f"{twin_id}-meanwhile"))
        with pytest.raises(LedgerError, match=f"{THIRD}: CONTENT_DISK_FULL"):
            attach(holders, holders.new_twin(), THIRD)
        ballast.unlink()
        holders.await_file(THIRD, twin_id)
