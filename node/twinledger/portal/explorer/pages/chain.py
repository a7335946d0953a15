"""The pages of blocks and transactions."""

from collections import Counter
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import APPROVAL_KINDS, RULE_KINDS, EventKind, Outcome
from twinledger.core.ledger.untrusted import excerpt, shortened
from twinledger.core.proofs.wording import phrases
from twinledger.core.proofs.wording.phrases import capital, plural
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.reading import chain, history
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.chain import ApprovalAttempt, BlockSummary, Transaction
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import claims, elements, frame, updates, verifying, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import activity, firings, sentences
from twinledger.portal.explorer.visit import Region, Visit

_PAGE: Final = 25
_BRIEF_MAX: Final = 160
_SENTENCE_MAX: Final = 2_000
_ABOUT_RULES: Final = (EventKind.RULE_ADDED, EventKind.RULE_ACCEPTED, EventKind.RULE_DISABLED)
_ABOUT_APPROVALS: Final = (
    *(EventKind.APPROVAL_ASKED, EventKind.APPROVED, EventKind.DECLINED),
    *(EventKind.APPROVAL_DECLINED, EventKind.APPROVAL_WITHDRAWN),
)
_ATTEMPTS_MAX: Final = 3
_WORDED: Final = ("create_twin", "update_twin", "record", "relate", "unrelate")
_NO_EFFECT: Final = {Outcome.REJECTED: "rejected", Outcome.NOT_CONSUMED: "did not count"}


async def show_blocks(visit: Visit) -> None:
    """Fills the list of blocks, whose first page stays up to date."""
    after = visit.parameter("after") or None
    subtitle = "The ledger's pages, the newest first. A signature on one covers all before it."
    with frame.heading("Blocks", subtitle).actions:
        frame.search_box()
    rates = activity.Rates(visit) if after is None else None
    region = Region(
        "blocks",
        lambda: visit.ask(chain.blocks, limit=_PAGE, after=after),
        lambda page: _blocks(visit, page),
    )
    await visit.show(region, is_live=after is None)
    if rates:
        await rates.reload()
        visit.follow(rates.reload)


def _blocks(visit: Visit, page: Page[BlockSummary]) -> None:
    headings = ("Block", "Time", "Age", "It or a later block signed by", "Transactions")
    with elements.card(), elements.table(headings, numeric=[4]) as cell:
        for block in page.items:
            with cell():
                elements.link(f"Block {block.height:,}", f"/blocks/{block.height}", "name")
            cell().write(words.moment(block.time_us, seconds=True))
            with cell().classes("quiet"):
                visit.age(block.time_us)
            cell().classes("quiet").write(", ".join(block.certified_by))
            cell().write("" if block.transactions is None else f"{block.transactions:,}")
    sentences.more(visit, page.next, "Older", "Newest")


async def show_block(visit: Visit) -> None:
    """Fills the page of one block."""
    height = visit.number("height") or 0
    after = visit.parameter("after") or None
    block = await visit.ask(chain.block, height)
    made = f"Made on {words.moment(block.time_us, seconds=True)}."
    heading = frame.heading(f"Block {height:,}", made, above="Blocks")
    with heading.badges:
        elements.badge("certified", "proven")
    with heading.actions:
        if height:
            elements.link("Previous", f"/blocks/{height - 1}", "button", rel="prev")
        if height < (visit.mirror.follower.progress.height or 0):
            elements.link("Next", f"/blocks/{height + 1}", "button")
        verifying.button(visit, claims.of_block(visit, height))
    with frame.columns() as (wide, narrow):
        with narrow:
            _certificate(block, await visit.ask(chain.certifying_head))
        try:
            page = await visit.ask(chain.transactions, height, limit=_PAGE, after=after)
        except LedgerError as error:
            if error.code not in (Code.ACCESS_DENIED, Code.PRUNED):
                raise
            with wide, elements.card():
                elements.empty("Its transactions are not shown.", error.message)
            return
        judged = await visit.ask(causes.left_to_mirror, height)
        with wide:
            _transactions(visit, block, page, judged)


def signatures_text(block: BlockSummary, head: tuple[int, tuple[str, ...]] | None) -> str:
    """Says who signed which block. A later block's signers may have joined after this one."""
    if head is None:
        return f"This block or a later one is signed by {phrases.listing(block.certified_by)}."
    height = head[0]
    signers = phrases.listing(head[1])
    if height == block.height:
        return f"Signed by {signers}."
    return f"The later block {height:,} is signed by {signers}. Its hash covers this block."


def _certificate(block: BlockSummary, head: tuple[int, tuple[str, ...]] | None) -> None:
    header = block.header
    with elements.card("Certificate"):
        elements.line(signatures_text(block, head))
        with elements.details("Hashes"):
            hashes = {
                "this block": block.hash,
                "its parent": header.parent_hash,
                "transactions": header.transactions_root,
                "receipts": header.receipts_root,
                "state": header.state_root,
            }
            elements.facts({label: digest.hex() for label, digest in hashes.items()}, "hash")


def _transactions(
    visit: Visit, block: BlockSummary, page: Page[Transaction], judged: Counter[int]
) -> None:
    with elements.card(plural(block.transactions or 0, "transaction")):
        if not page.items:
            reason = "The nodes make such a block when they choose a leader or change their set."
            elements.empty("This block is empty.", reason if block.height else "It is the first.")
        for item in page.items:
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    _add_transaction_summary(item, judged[item.index])
                if item.outcome in _NO_EFFECT:
                    elements.badge(_NO_EFFECT[item.outcome], "attention")
                if item.outcome is not Outcome.NOT_CONSUMED:
                    elements.link("Open", f"/transactions/{item.transaction_id.hex()}", "button")
    sentences.more(visit, page.next, "More", "First page")


def _add_transaction_summary(transaction: Transaction, judged: int) -> None:
    if transaction.outcome is Outcome.NOT_CONSUMED:  # its signatures may be forged
        elements.text("An entry whose author and content are not proven", "quiet")
        return
    elements.line(words.authors(transaction.authors), "name")
    first, *others = transaction.sentences or ("",)
    rest = f", and {plural(len(others), 'more change')}" if others else ""
    elements.note(f"{_asked_to_prefix(transaction)}{shortened(first, _BRIEF_MAX)}{rest}")
    for attempt in transaction.approval_attempts[:_ATTEMPTS_MAX]:
        _attempt(attempt).classes("note")
    kinds = [event.kind for event in transaction.events]
    if fired := kinds.count(EventKind.RULE_FIRED):
        elements.note(f"Rules fired {plural(fired, 'time')}.")
    if judged := min(judged, kinds.count(EventKind.RULE_FAILED)):
        elements.note(f"Rules left an alarm to the mirror {plural(judged, 'time')}.")
    if failed := kinds.count(EventKind.RULE_FAILED) - judged:
        elements.note(f"Rules failed {plural(failed, 'time')}.").classes("attention")


def _attempt(attempt: ApprovalAttempt) -> Tag:
    with elements.line(classes="" if attempt.executed else "attention") as line:
        elements.approval_link(attempt.approval, f"Approval {attempt.approval}")
        outcome = "was executed" if attempt.executed else "was tried, and changed nothing"
        elements.text(f" {outcome}.")
    return line


def _asked_to_prefix(transaction: Transaction) -> str:
    return "" if transaction.outcome is Outcome.COMMITTED else "asked to "


def transaction_id_of(text: str) -> bytes:
    """Returns the bytes of an id in an address, or raises TRANSACTION_NOT_FOUND."""
    try:
        return bytes.fromhex(text)
    except ValueError:
        raise LedgerError(Code.TRANSACTION_NOT_FOUND, excerpt(text)) from None


async def show_transaction(visit: Visit) -> None:
    """Fills the page of one transaction."""
    transaction_id = transaction_id_of(visit.request.path_params["transaction"])
    transaction = await visit.ask(chain.transaction, transaction_id)
    recorded = f"Recorded on {words.moment(transaction.block_time_us, seconds=True)}."
    authors = transaction.authors
    title = f"Transaction by {words.authors(authors)}" if authors else "Transaction"
    heading = frame.heading(title, recorded, above="Blocks")
    with heading.actions:
        verifying.button(visit, claims.of_transaction(visit, transaction_id))
    if transaction.outcome is Outcome.COMMITTED:
        with heading.badges:
            elements.badge("certified", "proven")
    else:
        reason = f"The node gives the reason {transaction.code}, which no proof covers."
        elements.alarm("The ledger rejected it. It changed nothing.", reason)
    with frame.columns() as (wide, narrow):
        with wide:
            await _operations(visit, transaction)
            await _approvals(visit, transaction)
            if any(event.kind in RULE_KINDS for event in transaction.events):
                await _consequences(visit, transaction_id)
        with narrow, elements.card("In the ledger"):
            with elements.fact(f"entry {transaction.index + 1:,} of"):
                elements.block_link(transaction.height)
            elements.facts({"signed by": ", ".join(authors) or "an identity of your member"})
            elements.facts({"id": transaction.transaction_id.hex()}, "hash")


async def _approvals(visit: Visit, transaction: Transaction) -> None:
    """Adds the approvals that it set off, with their first readable updates."""
    if not transaction.approval_attempts:
        return
    first = next(n for n, event in enumerate(transaction.events) if event.kind in APPROVAL_KINDS)
    effects = await visit.ask(_updates, transaction, range(first, first + _PAGE))
    is_cut = any(event.effect for event in transaction.events[first + _PAGE :])
    with elements.card("What its approval set off"):
        for attempt in transaction.approval_attempts:
            with elements.line(classes="entry"), elements.line(classes="grows"):
                _attempt(attempt)
                if not attempt.executed:
                    elements.note(sentences.deferral(attempt))
                for effect in effects.values():
                    if effect.entry.update.approval == attempt.approval:
                        with elements.line():
                            sentences.summary(effect)
        if is_cut:
            elements.line("An approval's own page lists all its changes.", "entry note")


async def _consequences(visit: Visit, transaction_id: bytes) -> None:
    after = visit.parameter("after") or None

    def read(view: View) -> tuple[list[firings.DescribedFiring], str | None]:
        page = causes.firings(view, transaction_id=transaction_id, limit=_PAGE, after=after)
        return firings.describe_all(view, page.items), page.next

    explained, cursor = await visit.ask(read)
    with elements.card("What rules did then", "the last first"):
        if not explained:
            elements.empty("They fired for twins that you may not read.")
        for explained_firing in explained:
            firings.entry(explained_firing, with_cause=False)
    sentences.more(visit, cursor, "More", "First page")


def _updates(view: View, transaction: Transaction, indexes: range) -> dict[int, updates.Update]:
    """Returns the readable updates of the operations at `indexes`, by their index."""
    entries = history.of_transaction(view, transaction.height, transaction.index, indexes)
    return {
        update.entry.update.operation_index: update
        for update in updates.describe_all(view, entries)
    }


async def _operations(visit: Visit, transaction: Transaction) -> None:
    first = visit.number("from") or 0
    total = len(transaction.sentences)
    indexes = range(first, min(total, first + _PAGE))
    by_index = await visit.ask(_updates, transaction, indexes)
    with elements.card(plural(total, "change")):
        for index in indexes:
            with elements.line(classes="entry"):
                _operation(transaction, index, by_index.get(index))
    following = str(first + _PAGE) if first + _PAGE < total else None
    sentences.more(visit, following, "More", "First page", "from")


def _operation(transaction: Transaction, index: int, update: updates.Update | None) -> None:
    """Adds an operation as it was signed; a usual update also in its model's words."""
    sentence = shortened(
        _asked_to_prefix(transaction) + transaction.sentences[index], _SENTENCE_MAX
    )
    if update and update.entry.update.kind in _WORDED:
        with elements.line(classes="grows"):
            sentences.summary(update)
            elements.note(f"As signed: {sentence}.")
        return
    elements.line(f"{capital(sentence)}.", "grows")
    for event in transaction.events[index : index + 1]:
        if event.version:
            retired = update is not None and event.subject in update.retired
            with elements.line(classes="fixed-size"):
                elements.twin_link(event.subject, retired=retired)
        elif event.kind in _ABOUT_RULES:
            elements.rule_link(event.subject, "name fixed-size")
        elif event.kind in _ABOUT_APPROVALS:
            elements.approval_link(int(event.subject), classes="name fixed-size")
