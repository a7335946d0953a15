"""`twinledger verify`: check a proof bundle, offline. It needs none of the package's extras."""

import json
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Final

import click

from twinledger.bulk.readings.file_samples import SampleFile
from twinledger.bulk.readings.sources import SampleSource
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import argument
from twinledger.cli import verify_page
from twinledger.cli.shell.answers import Answer, for_programs, narrate
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import report
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import explains
from twinledger.cli.shell.table_options import series_options
from twinledger.cli.verify_page import InputFile, Inputs
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.ledger.content.header import read_chunks
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.transaction import CHAIN_ID_SIZE
from twinledger.core.ledger.untrusted import legible
from twinledger.core.proofs import approvals, erasures, traces
from twinledger.core.proofs.bundle import MAX_BYTES, Bundle
from twinledger.core.proofs.checking.openings import with_file
from twinledger.core.proofs.checking.recovery import check_not_truncated
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.checking.totals import check_samples, order_of_recording
from twinledger.core.proofs.verify import check_head_not_truncated, trusted_head, verify_recovery
from twinledger.core.proofs.verify import verify as verify_bundle
from twinledger.core.proofs.wording.catalogue import say, sentences
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.proofs.wording.shapes import totals_of
from twinledger.core.twins import state_kinds
from twinledger.system.files import durable
from twinledger.system.files.text import as_signed, as_written

if TYPE_CHECKING:
    from twinledger.core.proofs.checking import series as series_checks
else:
    series_checks = deferred("twinledger.core.proofs.checking.series")

_EXIT_IN_PART: Final = 3
_TERMINAL_LINES_MAX: Final = 60
"""More lines of 100 columns after the limits would push the overview out of a terminal's sight."""


@exampled_command(
    example="""
twinledger verify pump-7.proof --chain-id 64HEX
twinledger verify pump-7.proof --chain-id 64HEX --explain
twinledger verify pump-7.proof --chain-id 64HEX --html pump-7.html
twinledger verify pump-7.proof --trusted-head head.proof --json
twinledger verify receipt.proof --chain-id 64HEX --recovery recovery.json
twinledger verify totals.proof --chain-id 64HEX --samples readings.csv
twinledger verify manual.proof --chain-id 64HEX --file manual.pdf
""",
)
@click.argument("file", type=click.File("rb"))
@click.option("--chain-id", metavar="HEX", help="The id of the ledger that you trust: see above.")
@click.option(
    "--trusted-head",
    "head",
    type=click.File("rb"),
    metavar="FILE",
    help="An earlier proof that you verified yourself, and at which this one begins.",
)
@click.option(
    "--recovery",
    type=click.File("rb"),
    metavar="FILE",
    help="A recovery file: fail with PROOF_TRUNCATED if the recovery discarded the proven block.",
)
@click.option(
    "--samples",
    type=click.File("rb"),
    metavar="CSV",
    help="A file of samples: check it against a proof of hourly totals or of private samples.",
)
@click.option(
    "--file",
    "attached",
    type=click.File("rb"),
    metavar="FILE",
    help="A file that was attached to a twin: check it against the proof of that file.",
)
@click.option(
    "--html",
    "page",
    type=FILE,
    metavar="OUT",
    help="Also write a page to print. If the check fails, an earlier page there is removed.",
)
@click.option("--brief", is_flag=True, help="Print who signed and the limits, but no details.")
@click.option("--text", is_flag=True, help="Read each value of --samples as a text, such as 0071.")
@click.option(
    "--drop-repeats",
    is_flag=True,
    help="Count lines of --samples with the same time and value once, as an import does.",
)
@series_options
def verify(
    *,
    file: BinaryIO,
    chain_id: str | None,
    head: BinaryIO | None,
    recovery: BinaryIO | None,
    samples: BinaryIO | None,
    attached: BinaryIO | None,
    page: Path | None,
    brief: bool,
    text: bool,
    drop_repeats: bool,
    mapping: TableMapping,
) -> Answer:
    """Checks a proof file and says what it proves.

    Needs no network. Exits 0 if the claim is proven, otherwise 1 with an error code. PROVEN means
    that the ledger recorded it, not that it is true or that all is well: --explain adds what the
    proof does not show. A file or a pipe also gets the signers and all details.
    A private series with a gap or a disputed seal is PROVEN IN PART, with the exit code 3.

    You need the chain id: 64 digits and letters that identify the ledger. Get it from the
    companies that run the ledger, for example from their contract; `twinledger genesis show`
    prints it for their founding file. Never copy it from the proof, or take it only from whoever
    sent the proof: anybody can invent a ledger, with an id and proofs that fit.
    """
    if samples is None and (text or drop_repeats or mapping.given()):
        raise click.UsageError("the options for tables need --samples CSV")
    if page is not None:
        _remove_earlier_page(page)
    inputs = Inputs(
        proof=_read(file),
        chain_id=None if chain_id is None else _chain_id(chain_id),
        head=None if head is None else _read(head),
        recovery=None if recovery is None else _read(recovery),
        samples=None if samples is None else InputFile(_name(samples), samples.read()),
    )
    with _reporting_failure():
        proven = _check(inputs)
        if inputs.samples is not None:
            proven = _with_samples(
                proven, inputs.samples, mapping, as_text=text, drops_repeats=drop_repeats
            )
        if attached is not None:
            proven = with_file(proven, Path(_name(attached)).name, read_chunks(attached))
    if page is not None:
        html = verify_page.render(proven, inputs, list(_details(proven)), time.time_ns() // 1000)
        with _page_errors(page):
            durable.create(page, html.encode(), 0o600 if proven.claim.series else 0o644)
    exit_code = 0 if proven.is_complete else _EXIT_IN_PART
    lines = _verdict_lines(proven, brief=brief)
    return Answer(for_programs(proven.as_json), lines, exit_code=exit_code, is_bare=True)


def _chain_id(text: str) -> bytes:
    try:
        chain_id = bytes.fromhex(text)
    except ValueError:
        chain_id = b""
    if len(chain_id) != CHAIN_ID_SIZE:
        raise click.BadParameter(f"a chain id is {2 * CHAIN_ID_SIZE} hex digits")
    return chain_id


def _read(file: BinaryIO) -> InputFile:
    # Read one byte past the limit, so that an oversized file is refused without reading it all.
    return InputFile(_name(file), file.read(MAX_BYTES + 1))


def _name(file: BinaryIO) -> str:
    return str(getattr(file, "name", "-"))


def _check(inputs: Inputs) -> Proven:
    raw = as_written(inputs.proof.raw, _decode)
    chain_id = inputs.chain_id
    recovery = as_signed(inputs.recovery.raw, RecoveryFile.parse) if inputs.recovery else None
    trusted = trusted_head(as_written(inputs.head.raw, _decode)) if inputs.head else None
    if raw.startswith(traces.FIRST_LINE):
        proven = traces.verify_trace(raw, chain_id, trusted)
    elif raw.startswith(approvals.FIRST_LINE):
        proven = approvals.verify_approval(raw, chain_id, trusted)
    elif raw.startswith(erasures.FIRST_LINE):
        proven = erasures.verify_erasure(raw, chain_id, trusted)
    else:
        if recovery is not None and chain_id is not None and trusted is None:
            check_head_not_truncated(raw, recovery, chain_id)
        proven = verify_bundle(raw, chain_id, trusted)
    if recovery is not None:
        epoch = verify_recovery(recovery, proven.chain_id)
        check_not_truncated(proven.claim.header.height, proven.certificate, epoch)
    return proven


def _decode(raw: bytes) -> object:
    if raw.startswith(approvals.FIRST_LINE):
        return approvals.decode_approval(raw)
    if raw.startswith(erasures.FIRST_LINE):
        return erasures.decode_erasure(raw)
    return traces.decode_trace(raw) if raw.startswith(traces.FIRST_LINE) else Bundle.decode(raw)


def _with_samples(
    proven: Proven, file: InputFile, mapping: TableMapping, *, as_text: bool, drops_repeats: bool
) -> Proven:
    """Checks a file of samples, and returns the result with that fact added."""
    series = path_name(totals_of(proven.claim.facts).get("series", ""))
    # This is no guess: in any other zone than the right one, the file disagrees with the proof.
    source = SampleSource(file.path, file.raw, mapping, series, as_text, default_zone="UTC")
    samples, (outside, sorted_hours, repeats) = _find_matching_reading(
        proven, source, drops_repeats
    )
    options = mapping.given() | ({"text": True} if as_text else {})
    remarks = list(_remarks(samples, options, sorted_hours, repeats))
    fact = {"name": file.label, "sha256": file.sha256, "outside": outside, "remarks": remarks}
    return replace(
        proven, claim=replace(proven.claim, facts={**proven.claim.facts, "samples": fact})
    )


def _find_matching_reading(
    proven: Proven, source: SampleSource, drops_repeats: bool
) -> tuple[SampleFile, tuple[int, int, int]]:
    """Returns the reading that agrees and what `_compare` says, or raises for the usual reading.

    Whether True was recorded as a text depends on the series.
    """
    try:
        samples = source.usual()
        return samples, _compare(proven, samples, drops_repeats=drops_repeats)
    except LedgerError as error:
        for samples in source.readings():
            with suppress_codes(Code.SAMPLES_DIFFER, error.code):
                return samples, _compare(proven, samples, drops_repeats=drops_repeats)
        for samples in source.readings():
            with suppress_codes(Code.SAMPLES_DIFFER, error.code):
                _compare(proven, samples, drops_repeats=True)
                error.detail += ". Without its exact repeats it agrees: add --drop-repeats"
                break
        else:
            if error.code is Code.SAMPLES_DIFFER and any(
                read.zoneless for read in source.readings()
            ):
                error.detail += (
                    ". Its times have no zone, and were read as UTC: if they are local, first add"
                    " --zone, such as --zone Europe/Berlin"
                )
        raise


def _compare(proven: Proven, samples: SampleFile, *, drops_repeats: bool) -> tuple[int, int, int]:
    """Returns how many samples lie outside the range, hours were sorted, and repeats dropped."""
    claim = (
        series_checks.digests_of(proven.claim.series) if proven.claim.series else proven.disclosed
    )
    order, sorted_hours = order_of_recording(
        claim, samples.times_us, samples.values, drops_repeats=drops_repeats
    )
    times_us = [samples.times_us[i] for i in order]
    values = [samples.values[i] for i in order]
    outside = check_samples(claim, times_us, values)
    return outside, sorted_hours, len(samples.lines) - len(order)


def _remarks(
    samples: SampleFile, options: dict[str, Any], sorted_hours: int, repeats: int
) -> Iterator[str]:
    """Yields what the reader must know about how the file was read before it agreed."""
    if sorted_hours:
        hours = plural(sorted_hours, "hour")
        yield f"In {hours} it agrees after its samples are sorted by time."
    if repeats:
        yield f"NOT COUNTED: {plural(repeats, 'line')} with the same time and value as another."
    if samples.gaps:
        yield f"NOT CHECKED: {plural(samples.gaps, 'gap')} left out."
    if options:
        yield f"It was read with {_options_text(options)}."
    for note in samples.notes:
        yield f"How it was read: {note.removeprefix(samples.name + ': ')}."


def _options_text(options: dict[str, Any]) -> str:
    words = []
    for key, given in options.items():
        option = f"--{key.replace('_', '-')}"
        values = given if isinstance(given, tuple) else [given]
        words += [
            option if value is True else f"{option} {argument(str(value))}" for value in values
        ]
    return " ".join(words)


@contextmanager
def _reporting_failure() -> Iterator[None]:
    """Says what a failed check means, reports its error, and exits with 1."""
    try:
        yield
    except LedgerError as failure:
        context = click.get_current_context()
        error = LedgerError(failure.code, legible(failure.detail))  # it may quote the file
        summary = sentences(f"failure[{error.code.name}]")
        narrate(_section("NOT PROVEN", summary) + "\n", err=True)
        report(error, proven=False, summary=summary)
        context.exit(1)


def _remove_earlier_page(page: Path) -> None:
    """Removes the page of an earlier check, so that it cannot pass for the result of this one."""
    beginning = verify_page.BEGINNING.encode()
    with _page_errors(page):
        if not page.exists():
            return
        if page.is_file():
            with page.open("rb") as file:
                replaceable = file.read(len(beginning)) in (beginning, b"")
            if replaceable:
                page.unlink()
                return
    raise click.BadParameter(
        f"{page} exists and is not a page of this command; name another file", param_hint="--html"
    )


@contextmanager
def _page_errors(page: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise click.BadParameter(f"{page}: {error.strerror}", param_hint="--html") from error


def _verdict_lines(proven: Proven, *, brief: bool) -> Iterator[str]:
    # A script may read any section, so a file or a pipe always gets them.
    overview = proven.overview
    with_more = brief or not sys.stdout.isatty() or explains()
    sections = [_section("PROVEN" if proven.is_complete else "PROVEN IN PART", overview)]
    if with_more:
        width = max(len(member) for member, _ in proven.signatures)
        signatures = [f"{member:<{width}}  {words}" for member, words in proven.signatures]
        sections.append(_section("WHO SIGNED", [*signatures, proven.quorum_sentence]))
        sections.append(_section("WHAT THIS DOES NOT PROVE", proven.not_proven))
    if with_more and not brief:
        sections.append(_in_full(proven, overview))
    yield ("\n\n".join(sections))


def _in_full(proven: Proven, overview: tuple[str, ...]) -> str:
    """Returns the sections after the limits, or only their size if they would flood a terminal."""
    text = _section("TECHNICAL DETAILS", _details(proven))
    if (summary := proven.summary) != overview:
        text = f"{_section('THE STATEMENT IN FULL', summary)}\n\n{text}"
    lines = text.split("\n")
    if sys.stdout.isatty() and sum(1 + len(line) // 100 for line in lines) > _TERMINAL_LINES_MAX:
        advice = "To read them, send the output to a file or a pager, or add --html FILE."
        return _section("DETAILS", [f"{plural(len(lines), 'more line')} are not shown. {advice}"])
    return text


def _section(title: str, lines: Iterable[str]) -> str:
    return "\n".join([title, *(f"  {legible(line)}" for line in lines)])


def _details(proven: Proven) -> Iterator[str]:
    """Yields the technical statements, the head, and every value in full."""
    facts = proven.claim.facts
    yield from proven.sentences
    yield from sentences("head_details", proven.chain_id, proven.certificate)
    for twin in facts.get("twins", [facts.get("twin", {})]):
        for kind in state_kinds.TABLE.leaf_kinds:
            yield from (_leaf_line(twin, leaf) for leaf in twin.get(kind.plural, ()))
    if leaf := facts.get("leaf"):
        yield _leaf_line(facts["twin"], leaf)
    if opening := facts.get("opening"):
        yield say("opening_detail", _json_text(opening))
    for period in totals_of(facts).get("periods", ()):
        figures = {key: period[key] for key in ("count", "min", "max", "sum", "digest")}
        yield say("period_detail", period, _json_text(figures))
    for sample in totals_of(facts).get("samples", ()):
        yield say("sample_detail", sample, _json_text(sample["value"]))
    for index, operation in enumerate(facts.get("operations", ())):
        yield say("operation_detail", index, _json_text(operation))
    for update in facts.get("updates", ()):
        content = "" if update["pruned"] else _json_text(update["operation"])
        yield say("update_detail", update["version"], update["origin"]["height"], content)


def _leaf_line(twin: dict[str, Any], leaf: dict[str, Any]) -> str:
    is_property = "key" not in leaf and leaf.keys() >= {"section", "path", "value"}
    if is_property:
        return f"{twin['id']} {leaf['section']}/{leaf['path']} = {_json_text(leaf['value'])}"
    return f"{twin['id']} {_json_text({key: leaf[key] for key in leaf if key != 'origin'})}"


def _json_text(content: Any) -> str:
    """Returns JSON in which no run of spaces can wrap into what looks like a line of its own."""
    return json.dumps(content, ensure_ascii=False).replace("  ", " \\u0020")
