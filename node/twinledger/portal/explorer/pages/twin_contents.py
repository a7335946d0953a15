"""Private values and files on a twin's page: their cells, notes, files, and the holders."""

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from twinledger.client import HolderState, HolderStatus
from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.proofs.wording import phrases
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.retention import retention_text
from twinledger.mirror.reading import contents
from twinledger.mirror.reading.answers import PrivateSummary, TwinDetail
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.sql.private import gaps
from twinledger.portal.explorer import claims, elements, verifying, words
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.editing.notes import kind_of, reader_names
from twinledger.portal.explorer.elements import Tag, Tone
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.web.headers import PDF, PICTURES

LISTED_MAX: Final = 100
_PREVIEWS_MAX: Final = 6
_NOTES_MAX: Final = 10
_NOTE_BYTES_MAX: Final = 16_000
_NOTE_LINES_MAX: Final = 50
_PICTURE_BYTES_MAX: Final = 8 << 20
"""A larger picture is loaded only at a click."""
_REFUSALS: Final = {
    Code.NOT_A_READER: "private",
    Code.CONTENT_ERASED: "erased",
    Code.MIRROR_NOT_A_HOLDER: "private: open it in your own member's mirror",
    Code.CONTENT_LOST: "lost: no member has it any more",
    Code.CONTENT_MISMATCH: "not shown: it differs from what the ledger vouches for",
    Code.BAD_CONTENT: "not shown: its author stored something unreadable",
}
_STATES: Final[dict[HolderState, tuple[str, Tone]]] = {
    HolderState.HOLDS: ("holds it", ""),
    HolderState.FETCHING: ("is fetching it", "attention"),
    HolderState.DESTROYED: ("has destroyed it", ""),
    HolderState.ASKED: ("has not confirmed destroying it", "attention"),
    HolderState.UNKNOWN: ("does not answer", "attention"),
    HolderState.LEFT: ("has left the consortium", "attention"),
}


class Note(NamedTuple):
    """A note, and its text unless that is refused or too long."""

    detail: ContentDetail
    text: str | None


async def open_listed(visit: Visit, twin: TwinDetail, *, files: bool) -> list[ContentDetail]:
    """Returns the first of the files, or of the private values, that match the page's search."""
    wanted = visit.parameter("values").lower()
    listed = [
        content
        for content in twin.contents
        if is_file(content.path) == files and wanted in path_name(content.path).lower()
    ]
    if files:  # the newest photos come first, and have their previews
        noted = {note.path for note in newest_notes(twin)}
        listed = [content for content in listed if content.path not in noted]
        listed.sort(key=lambda content: -content.number if kind_of(content.path) == "photo" else 0)
    return await contents.open_all(visit.mirror, visit.identity, listed[:LISTED_MAX])


def refusal_text(detail: ContentDetail) -> str:
    """Returns the few words that stand where a value or a size would be."""
    return _REFUSALS.get(Code(detail.refusal or Code.NOT_A_READER), "not available now")


def lock() -> None:
    """Adds the sign of something that only its readers get."""
    Tag("span", "lock", role="img", aria_label="private", title="Only its readers can see it")


def refusal(detail: ContentDetail) -> None:
    """Adds why the user does not get something, with the next step as its title."""
    code = Code(detail.refusal or Code.NOT_A_READER)
    tone = "quiet" if code in (Code.NOT_A_READER, Code.CONTENT_ERASED) else "attention"
    elements.text(refusal_text(detail), tone).set(title=CATALOGUE[code].next_step)


def audience(visit: Visit, record: Content) -> None:
    """Adds who may read a version or who erased it, and a button that asks the holders."""
    with elements.note():
        if record.erased and record.erasure:
            when = words.moment(record.erasure.block_time_us)
            elements.authors("erased by ", record.erasure.authors, f", {when}")
        else:
            elements.text(f"for {reader_names(record.readers)}")
        label = f"Holders of {words.key(record.path)}"
        ask = partial(_ask_holders, visit, record)
        elements.button("holders", ask, "button slight", aria_label=label)


def absence(series: PrivateSummary) -> str:
    """Returns the words in place of the last sample of a private series."""
    if series.needs_extra:
        return "needs the extra `mirror`"
    if not series.readable:
        return "erased" if series.erased else "private"
    return "no reading that you can see" if series.gaps else "no reading yet"


def series_audience(series: PrivateSummary) -> None:
    """Adds who may read a private series, for how long, and what a reader lacks of it."""
    if series.readers:
        kept = retention_text(series.retentions, words.moment)
        elements.note(f"for {reader_names(series.readers)}{f', kept {kept}' if kept else ''}")
    if (series.readable or series.needs_extra) and series.gaps:
        with elements.details(phrases.plural(len(series.gaps), "gap")):
            for warning in gaps.warnings(series.gaps[::-1]):
                elements.line(warning, "note attention")


async def _ask_holders(visit: Visit, record: Content) -> None:
    def load() -> Awaitable[list[HolderStatus]]:
        return contents.holders(visit.mirror, visit.identity, record.twin_id, record.path)

    with Dialog(visit.overlay, "Holders").body:
        Tag("h2", "title", f"Who holds {say('content', record.twin_id, record.path)}")
        answers = Region("their statements", load, _draw_holders, "")
        elements.note(
            "Each member signs its own statement. Nobody can prove that no copy exists, and what"
            " was read cannot be taken back."
        )
    await answers.reload()


def _draw_holders(holders: Sequence[HolderStatus]) -> None:
    for holder in holders:
        with elements.line(classes="entry"):
            with elements.line(classes="grows"):
                elements.text(holder.member, "name")
                if holder.statement:
                    elements.note(f"signed {words.moment(holder.statement.time_us, seconds=True)}")
                if holder.error:
                    elements.note(holder.error.message)
                elif holder.statement and holder.statement.problem:
                    elements.note(f"It reports the problem {holder.statement.problem}.")
                if holder.owes_deletion and holder.state is not HolderState.ASKED:
                    elements.note("It has not confirmed destroying earlier copies.")
            elements.badge(*_STATES[holder.state])


def files(visit: Visit, details: Sequence[ContentDetail]) -> None:
    """Adds the card of files, if there are any. The first pictures are shown at once."""
    if not details:
        return
    aside = f"the first {LISTED_MAX}; search for others" if len(details) == LISTED_MAX else ""
    previews = [content_detail for content_detail in details if _is_small_picture(content_detail)][
        :_PREVIEWS_MAX
    ]
    with elements.card("Files", aside):
        for detail in details:
            with elements.line(classes="entry file"):
                with elements.line(classes="grows"):
                    _describe(visit, detail)
                verifying.button(visit, claims.of_content(visit, detail))
                if detail.media_type in (*PICTURES, PDF):
                    _preview(detail, at_once=detail in previews)


def inline_file(visit: Visit, detail: ContentDetail) -> None:
    """Adds one file within an entry of another list."""
    _describe(visit, detail)
    if detail.media_type in (*PICTURES, PDF):
        _preview(detail, at_once=_is_small_picture(detail))


def newest_notes(twin: TwinDetail) -> list[Content]:
    """Returns the records of the notes that have a card of their own, the newest first."""
    notes = [
        content
        for content in twin.contents
        if kind_of(content.path) == "note" and not content.erased
    ]
    return sorted(notes, key=lambda content: -content.number)[:_NOTES_MAX]


async def read_notes(visit: Visit, records: Sequence[Content]) -> list[Note]:
    """Returns notes with their texts, as far as the viewer gets them."""
    notes = []
    for detail in await contents.open_all(visit.mirror, visit.identity, records):
        try:
            notes.append(Note(detail, await _text_of(visit, detail)))
        except LedgerError as error:
            notes.append(Note(replace(detail, refusal=error.code.value), None))
    return notes


async def _text_of(visit: Visit, detail: ContentDetail) -> str | None:
    if detail.refusal or detail.size > _NOTE_BYTES_MAX:
        return None
    chunks = contents.chunks(visit.mirror, visit.identity, detail.record.reference)
    try:
        async with asyncio.timeout(contents.ASKING_S), aclosing(chunks):
            return b"".join([chunk async for chunk in chunks]).decode(errors="replace")
    except TimeoutError:
        raise LedgerError(Code.CONTENT_UNAVAILABLE) from None


def notes(visit: Visit, listed: Sequence[Note]) -> None:
    """Adds the card of notes, if there are any."""
    if not listed:
        return
    with elements.card("Notes", "older ones are under Files" if len(listed) == _NOTES_MAX else ""):
        for detail, text in listed:
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    if text is None:
                        _describe(visit, detail)
                    else:
                        for line in text.splitlines()[:_NOTE_LINES_MAX]:
                            elements.line(line.expandtabs(), "exact")
                        if len(text.splitlines()) > _NOTE_LINES_MAX:
                            elements.link(
                                "Download all of it", _address(detail.record), download=""
                            )
                        _author_and_audience(visit, detail.record)
                verifying.button(visit, claims.of_content(visit, detail))


def _is_small_picture(detail: ContentDetail) -> bool:
    return detail.media_type in PICTURES and detail.size <= _PICTURE_BYTES_MAX


def _address(record: Content) -> str:
    name = record.path.partition("/")[2]
    return elements.address(
        f"/api/v1/twins/{record.twin_id}/files/{name}", {"version": record.number}
    )


def _describe(visit: Visit, detail: ContentDetail) -> None:
    record = detail.record
    name = detail.record.path.partition("/")[2]
    if detail.refusal:
        elements.text(name)
        lock()
        refusal(detail)
    else:
        elements.link(name, _address(record), "value", download="", title="Download it")
        lock()
        elements.text(words.size(detail.size), "quiet")
    _author_and_audience(visit, record)


def _author_and_audience(visit: Visit, record: Content) -> None:
    with elements.note():
        elements.authors("by ", record.origin.authors, ", ")
        when = words.moment(record.origin.block_time_us)
        elements.link(when, f"/blocks/{record.origin.height}", "subtle", title="Show the block")
    audience(visit, record)


def _preview(detail: ContentDetail, *, at_once: bool) -> None:
    """Adds a picture or a PDF. A browser loads neither until it is unfolded and in sight."""
    name = detail.record.path.partition("/")[2]
    source = _address(detail.record)
    with elements.details("Preview", "preview", open=at_once):
        if detail.media_type == PDF:
            Tag("iframe", loading="lazy", src=source, title=name)
        else:
            Tag("img", loading="lazy", src=source, alt=name)
