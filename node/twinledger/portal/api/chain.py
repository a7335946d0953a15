"""Routes for the chain: the mirror's status, blocks and transactions."""

from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import Annotated, Final

from fastapi import APIRouter, Path, Response

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.mirror.following.progress import Phase
from twinledger.mirror.proofs import proving
from twinledger.mirror.reading import chain, overview
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.chain import BlockSummary, Transaction
from twinledger.mirror.reading.overview import Overview
from twinledger.portal.api.dependencies import Asker, At
from twinledger.portal.api.exporting import ListOptions
from twinledger.portal.api.responses import ProofOptions, describe, json_answer, json_text
from twinledger.portal.api.tables import Column, Kind, fields, time_columns

router: Final = APIRouter(tags=["Chain"])

_Height = Annotated[int, Path(description="The block's number; 0 is genesis.", examples=[1])]
_BLOCK_COLUMNS: Final = (
    *fields(height=Kind.INTEGER),
    *time_columns("time", attrgetter("time_us")),
    Column("hash", Kind.TEXT, lambda block: block.hash.hex()),
    *fields(transactions=Kind.INTEGER),
    Column("certified_by", Kind.TEXT, lambda block: " ".join(block.certified_by)),
)
_TRANSACTION_COLUMNS: Final = (
    *fields(height=Kind.INTEGER, index=Kind.INTEGER),
    Column("transaction_id", Kind.TEXT, lambda row: row.transaction_id.hex()),
    Column("authors", Kind.TEXT, lambda row: " ".join(row.authors)),
    *fields(outcome=Kind.TEXT, code=Kind.TEXT),
    Column("operations", Kind.TEXT, lambda row: json_text(row.operations)),
)


@dataclass(frozen=True, slots=True)
class MirrorStatus:
    """How far the mirror has followed its node.

    Attributes:
        chain_id: The ledger.
        identity: The identity whose policies decide your answers.
        phase: The work that the mirror is doing.
        height: The height that it serves; null while it copies the ledger.
        certified_height: The newest certified height that its node has proven.
        node_answers: Whether its node answers. Proofs and transactions need that, and wait for
            the first answer while the mirror is starting.
        overview: Counts and alarms; null while it copies the ledger.
    """

    chain_id: bytes
    identity: str
    phase: Phase
    height: int | None
    certified_height: int | None
    node_answers: bool
    overview: Overview | None


@router.get("/status", **describe(MirrorStatus))
async def get_status(asker: Asker) -> Response:
    """Returns how far the mirror is, who you are, counts and alarms."""
    follower = asker.mirror.follower
    progress = follower.progress
    summary = None
    with suppress_codes(Code.MIRROR_NOT_READY):
        summary = await asker.ask(overview.overview, progress)
    status = MirrorStatus(
        follower.chain_id,
        asker.identity,
        progress.phase,
        None if summary is None else summary.newest.height,
        progress.certified_height,
        progress.node is not None,
        summary,
    )
    return await json_answer(status)


@router.get("/blocks", **describe(Page[BlockSummary], files=True))
async def list_blocks(asker: Asker, options: ListOptions, at: At = None) -> Response:
    """Returns blocks, the newest first."""
    return await options.answer(asker, "blocks", _BLOCK_COLUMNS, chain.blocks, at)


@router.get("/blocks/{height}", **describe(BlockSummary, proof=True))
async def get_block(asker: Asker, options: ProofOptions, height: _Height) -> Response:
    """Returns one block. Only for admins and auditors does its proof have the transactions."""
    block = await asker.ask(chain.block, height)
    prove = partial(proving.prove_block, asker.mirror, asker.identity, height)
    return await options.answer(block, f"block-{height}", prove)


@router.get("/blocks/{height}/transactions", **describe(Page[Transaction], files=True))
async def list_transactions(asker: Asker, options: ListOptions, height: _Height) -> Response:
    """Returns a block's transactions in order, to admins and auditors."""
    page = partial(chain.transactions, height=height)
    return await options.answer(asker, f"block-{height}", _TRANSACTION_COLUMNS, page)


@router.get("/transactions/{transaction}", **describe(Transaction, proof=True))
async def get_transaction(
    asker: Asker,
    options: ProofOptions,
    transaction: Annotated[str, Path(description="Its id.", pattern="^[0-9a-fA-F]{64}$")],
) -> Response:
    """Returns a transaction in a certified block: to its authors' members, admins and auditors."""
    transaction_id = bytes.fromhex(transaction)
    content = await asker.ask(chain.transaction, transaction_id)
    prove = partial(proving.prove_transaction, asker.mirror, asker.identity, transaction_id)
    return await options.answer(content, transaction, prove)
