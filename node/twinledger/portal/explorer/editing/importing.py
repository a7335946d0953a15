"""The page that imports a file: its options, its plan, and the run of exactly that plan."""

import logging
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial
from importlib.util import find_spec
from itertools import groupby
from typing import Final

from nicegui import ui

from twinledger.bulk.formats import formats
from twinledger.bulk.questions import FileAmbiguous, FileAnswer, FileQuestion, Inquiry
from twinledger.bulk.records import advised_options
from twinledger.bulk.tables.mapping import MAPPING_BYTES_MAX, TableMapping
from twinledger.client import ImportPlan, ImportResult
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.sql.bindings import keys_by_twin
from twinledger.portal.explorer import elements, frame, words
from twinledger.portal.explorer.acting import advice, forms
from twinledger.portal.explorer.acting.uploads import FileField, Upload
from twinledger.portal.explorer.editing import import_options, import_questions, inputs
from twinledger.portal.explorer.editing.import_options import OPTIONS, in_words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing.imports import Planned, Source, imports_of
from twinledger.portal.web.principals import signing_of

PATH: Final = "/import"
FILE_BYTES_MAX: Final = 50_000_000
_TAGS_BYTES_MAX: Final = 10_000_000
_LINES_MAX: Final = 200
_REPORTING_S: Final = 0.3
_LIBRARIES: Final = {
    "xlsx": ("python_calamine", "exchange"),
    "Parquet": ("pyarrow", "exchange"),
}
"""The tables that need a library, each with its extra."""
_FOR_ONE_FILE: Final = ("public", "create_missing")
"""The options that let an import publish. The next file may have a mistyped name or id."""
_ADVICE: Final = {
    Code.MISSING_EXTRA: "Ask the mirror's operator to install it, or save a table as CSV.",
    Code.FILE_AMBIGUOUS: "Fill in the fields above, and show the plan again.",
    Code.IMPORT_REFUSED: "Correct these rows in the file, or set “Skip refused rows”.",
    Code.IMPORT_CONFLICT: "Check the time zone and the twin, or set “On a conflict”.",
    Code.OLD_SAMPLES_WOULD_COMMAND: (
        "Nothing was recorded. Have the owner disable the rule meanwhile, or set “Let old readings"
        " command machines”."
    ),
    Code.IMPORT_INCOMPLETE: "Show the plan again: it has only what is missing.",
    Code.CONFIRMATION_OUTDATED: "Nothing was recorded. Show the plan again.",
}
_DECIDING: Final = {
    Code.IMPORT_REFUSED: ["skip_refused"],
    Code.IMPORT_CONFLICT: ["on_conflict", "correct"],
    Code.RULE_READS_SERIES: ["ignore_rules"],
    Code.OLD_SAMPLES_WOULD_COMMAND: ["allow_commands"],
}

_logger = logging.getLogger(__name__)


async def show(visit: Visit) -> None:
    """Fills the page."""
    subtitle = "You see a plan first. What the ledger already has is skipped."
    signing_of(visit.request)
    frame.heading("Import", subtitle, above="Twins")
    protocol = await visit.ask(consortium.protocol_in_force)
    _ImportPage(visit, may_be_private=Feature.PRIVATE_SERIES.is_in(protocol))


class _ImportPage:
    """The form, and below it one of: progress, a plan, a result or an error."""

    def __init__(self, visit: Visit, *, may_be_private: bool) -> None:
        self._visit = visit
        self._kept = "all but private readings" if may_be_private else "this"
        signer, self._actor = signing_of(visit.request)
        self._imports = imports_of(signer)
        self._planned: Planned | None = None
        self._asked: list[str] = []
        self._columns: list[str] = []
        self._open: Sequence[FileQuestion] = ()
        self._held: Sequence[FileAnswer] = ()
        self._last_file: Upload | None = None
        self._last_saved: Upload | None = None
        self._copied: forms.Fields = {}
        self._before_choices: forms.Fields = {}
        self._from_choices: forms.Fields = {}
        self._exact = TableMapping()
        self._is_busy = False
        self._reported_s = 0.0
        with elements.card(classes="stack"):
            form = self._form = forms.form(self._plan)
        with form, Tag("fieldset", "stack plain") as self._fields:
            self._file = FileField(visit, "File", bytes_max=FILE_BYTES_MAX, required=True)
            elements.note(_formats())
            self._questions = Tag("div", "region stack", tabindex=-1)
            with Tag("details") as self._more:
                Tag("summary", text="More options")
                with elements.line(classes="options"):
                    self._mapping = FileField(visit, "Saved options", bytes_max=MAPPING_BYTES_MAX)
                    self._tags = FileField(visit, import_options.TAGS, bytes_max=_TAGS_BYTES_MAX)
                self._others = elements.line()
            forms.decision("Show the plan")
        form.on("input", self._withdraw_plan, [])
        self._outcome = Tag("div", "region stack", tabindex=-1)
        self._status = Tag("div", "quiet", role="status")
        self._draw_options({}, ["for", "keep"] if may_be_private else [])
        form.client.on_delete(self._forget)

    def _draw_options(
        self, texts: forms.Fields, wanted: Iterable[str], inquiry: Inquiry | None = None
    ) -> None:
        """Draws the questions and the options that were asked for or are set; folds the others."""
        self._asked = [*dict.fromkeys([*self._asked, *wanted])]
        self._open = inquiry.questions if inquiry else ()
        with self._questions.clear():
            drawn = (
                import_questions.add(inquiry, texts, self._columns, self._held) if inquiry else []
            )
            rest = [key for key in OPTIONS if key not in drawn]
            if keys := [key for key in rest if key in self._asked or texts.get(key)]:
                import_options.add_fields(keys, texts, self._columns)
        if "tags" in self._asked and not {*keys} - {"for", "keep"}:
            self._more.set(open=True)
        with self._others.clear():
            import_options.add_fields(
                [key for key in rest if key not in keys], texts, self._columns
            )

    def _forget(self) -> None:
        if self._planned:
            self._imports.discard(self._planned)
        self._planned = None

    def _withdraw_plan(self) -> None:
        """A plan must not stand beside options for which it was not made."""
        if self._planned and not self._is_busy:
            self._forget()
            self._outcome.clear()

    @contextmanager
    def _working(self, texts: forms.Fields) -> Iterator[None]:
        """Locks the form meanwhile, and shows an error with the fields that it names."""
        self._is_busy = True
        self._fields.set(disabled=True)
        self._outcome.clear()
        try:
            yield
        except LedgerError as error:
            self._fail(texts, error)
        except Exception:
            _logger.exception("an import failed")
            self._fail(texts, LedgerError(Code.INTERNAL, "the mirror's log has the reason"))
        finally:
            self._is_busy = False
            if not self._outcome.is_deleted:
                self._fields.set(disabled=None)
                self._status.write("")
                news = self._questions if self._open else self._outcome
                news.client.run_javascript(f"getHtmlElement({news.id}).focus()")

    def _fail(self, texts: forms.Fields, error: LedgerError) -> None:
        if self._outcome.is_deleted:
            return
        if isinstance(error, FileAmbiguous) and error.inquiries:
            (inquiry,) = error.inquiries
            if (rows := inquiry.first_rows) and rows.width == len({*rows.header} - {""}):
                self._columns = [*rows.header]
            self._draw_options(texts, [], inquiry)
            return
        self._draw_options(
            texts, [*advised_options(error), *import_options.options_named_in(error.detail)]
        )
        with self._outcome.clear():
            _problem(error)

    def _report(self, stage: str, done: int, total: int) -> None:
        if time.monotonic() - self._reported_s >= _REPORTING_S and not self._status.is_deleted:
            self._reported_s = time.monotonic()
            self._status.write(f"{stage}… {done:,}" + (f" of {total:,}" if total else ""))

    async def _plan(self, texts: forms.Fields) -> None:
        if self._is_busy:
            return
        offered = self._planned.plan.answers if self._planned else ()
        choice = import_questions.chosen_among(offered, texts)
        previous = self._exact
        self._forget()
        texts = dict(texts)
        with self._working(texts):
            file = await self._file.read()
            saved = await self._mapping.read()
            if file is None:
                raise inputs.incomplete_form("choose a file")
            if file is not self._last_file:
                self._last_file = file
                self._open = ()
                self._columns = []
                choice = None
                self._undo_choices(texts)
            elif _subject(texts) != _subject(import_options.texts_of(previous.given())):
                self._undo_choices(texts)
            mapping = self._fill_in(texts, saved)
            if choice and mapping == previous:
                mapping = self._apply_choice(choice, texts)
            self._planned = await self._imports.plan(
                self._actor,
                _source(file),
                mapping,
                import_options.choices_of(texts),
                tags=_source(tags) if (tags := await self._tags.read()) else None,
                progress=self._report,
            )
            if self._outcome.is_deleted:
                self._forget()
            else:
                self._draw_plan(self._planned, texts, mapping)
                if twin_ids := self._planned.quoted_twins:
                    series = await self._visit.ask(lambda view: [*keys_by_twin(view, twin_ids)])
                    await self._visit.reload_after_loss(series)

    def _fill_in(self, texts: dict[str, str], saved: Upload | None) -> TableMapping:
        """Puts saved options and answers into the fields, where they can be seen and changed."""
        kept = TableMapping.parse(saved.content, saved.name) if saved else TableMapping()
        if saved is not self._last_saved:
            texts |= {
                key: ""
                for key, copied_text in self._copied.items()
                if texts.get(key) == copied_text
            }
            copied = import_options.texts_of(kept.given())
            self._copied = {
                key: copied_text for key, copied_text in copied.items() if not texts.get(key)
            }
            self._last_saved, self._exact = saved, self._exact.merged(kept)
            texts |= self._copied
        options = import_options.mapping_of(texts, self._exact).given()
        texts |= dict.fromkeys(options, "")
        answers, self._held = import_questions.chosen(self._open, texts)
        for answer in answers:
            options = answer.added_to(options)
        texts |= import_options.texts_of(options)
        self._exact = TableMapping.among(options | {"tags": kept.tags})
        return self._exact

    def _apply_choice(self, choice: FileAnswer, texts: dict[str, str]) -> TableMapping:
        """Puts the answer to a stopped plan into the fields."""
        options = choice.added_to(self._exact.given())
        new = {
            k: text for k, text in import_options.texts_of(options).items() if k in choice.options
        }
        self._before_choices = {key: texts.get(key, "") for key in new} | {**self._before_choices}
        self._from_choices = {**self._from_choices, **new}
        texts |= new
        self._exact = TableMapping.among(options)
        return self._exact

    def _undo_choices(self, texts: dict[str, str]) -> None:
        """Resets the fields that answers to earlier plans filled, unless edited since."""
        for key, text in self._from_choices.items():
            if texts.get(key, "").splitlines() == text.splitlines():
                texts[key] = self._before_choices[key]
        self._before_choices = {}
        self._from_choices = {}

    def _draw_plan(self, planned: Planned, texts: forms.Fields, mapping: TableMapping) -> None:
        plan, obstacle = planned.plan, planned.obstacle
        causes = [problem.cause for problem in (*plan.refusals, *plan.conflicts)]
        deciding = _DECIDING.get(obstacle.code, []) if obstacle else []
        messages = (*causes, *plan.notes, *plan.warnings)
        advised = [option for message in messages for option in advised_options(message)]
        is_listed = obstacle and obstacle.code in (Code.IMPORT_REFUSED, Code.IMPORT_CONFLICT)
        if obstacle and (options := advised_options(obstacle)) == ["on_conflict"]:
            is_listed, deciding = False, options  # it is about a building model as a whole
        self._draw_options(texts, [*advised, *deciding])
        answers = plan.answers if is_listed else ()
        with self._outcome, elements.card("The plan", classes="stack"):
            _lines(str(plan).splitlines(), {note for note in plan.notes if note.startswith("  ")})
            if obstacle and obstacle.code is Code.IMPORT_REFUSED and answers:
                step = f"Choose below, or correct the file or the options. ({obstacle.code})"
                elements.alarm(LedgerError(obstacle.code).message, step)
            elif obstacle:
                brief = LedgerError(obstacle.code, next_step=obstacle.next_step)
                _problem(brief if is_listed else obstacle)
            elif not plan.new.total:
                elements.line("There is nothing to record.", "name")
            else:
                signer = words.authors([self._actor.identity])
                elements.line(f"You sign as {signer}. The ledger keeps {self._kept} for good.")
            if answers:
                import_questions.add_to_plan(answers, self._form)
            with elements.line(classes="beside decision"):
                if answers:
                    forms.submit_button("Update the plan", form=self._form.html_id)
                if plan.new.total and not obstacle:
                    run = partial(self._run, planned, texts)
                    elements.button(f"Record {plan.new}", run, "button primary")
                if plan.refusals or plan.conflicts:
                    download = partial(self._download_rows, planned, texts)
                    elements.button("Download the rows left out", download)
                if mapping.given():
                    save = partial(ui.download.content, mapping.to_toml(), "mapping.toml")
                    elements.button("Save the options", save)

    async def _download_rows(self, planned: Planned, texts: forms.Fields) -> None:
        try:
            rows = await self._imports.refused_rows(self._actor, planned)
        except LedgerError as error:
            self._fail(texts, error)
        else:
            ui.download.content(rows, "refused.csv")

    async def _run(self, planned: Planned, texts: forms.Fields) -> None:
        if self._is_busy or self._planned is not planned:
            return
        self._planned = None  # it goes on if the page is closed
        with self._working(texts):
            with self._outcome, elements.card("Recording", classes="stack"):
                elements.line("It goes on if you leave this page.")
                with elements.line(classes="beside decision"):
                    elements.button("Stop", partial(self._imports.discard, planned))
            result = await self._imports.run(self._actor, planned, self._report)
            self._file.release()
            self._last_file = None
            if not self._outcome.is_deleted:
                if any(map(texts.get, _FOR_ONE_FILE)):
                    self._draw_options({**texts, **dict.fromkeys(_FOR_ONE_FILE, "")}, [])
                with self._outcome.clear():
                    _result(result, planned.plan)


def _subject(texts: forms.Fields) -> list[list[str]]:
    """Returns the fields that say which table goes to which twins. A choice holds for these."""
    return [
        texts.get(key, "").split() for key in ("sheet", "table", "twin", "twin_column", "model")
    ]


def _source(upload: Upload) -> Source:
    return Source(upload.name, upload.content)


def _formats() -> str:
    """Returns the formats that this installation reads, and how to get the others."""
    plugins = formats().loaded.values()
    libraries = _LIBRARIES | {known.title: known.library for known in plugins if known.library}
    missing = {name: extra for name, (module, extra) in libraries.items() if not find_spec(module)}
    tables = ", ".join(
        format_name
        for format_name in ("CSV or other text", "xlsx", "xls", "ods", "Parquet")
        if format_name not in missing
    )
    others = (known.title for known in plugins if known.title not in missing)
    offer = (
        f"A table ({tables}; also in gz or zip), DTDL,"
        f" {', '.join(others)}, or an export, of up to {words.size(FILE_BYTES_MAX)}."
    )
    hint = f" The mirror's operator can add other formats ({', '.join(missing)})"
    extras = " or ".join(dict.fromkeys(missing.values()))
    return f"{offer}{hint} with the extra {extras}." if missing else offer


def _problem(error: LedgerError) -> None:
    step = _ADVICE.get(error.code) or advice.next_step(error)
    is_of_file = error.code in (Code.IMPORT_REFUSED, Code.IMPORT_CONFLICT, Code.FILE_AMBIGUOUS)
    has_own_step = error.next_step != LedgerError(error.code).next_step
    if has_own_step and (is_of_file or advised_options(error)):
        step = in_words(error.next_step)
    if error.code is Code.MISSING_EXTRA:  # its message has a command for the operator's machine
        extra = error.detail.removesuffix(" extra").rpartition(" ")[2]
        error = LedgerError(error.code, f"this file needs the extra {extra}")
    elements.alarm(in_words(error.message), f"{step} ({error.code})")


def _lines(lines: list[str], aligned: Collection[str] = ()) -> None:
    """Adds lines of text. The lines in `aligned` form a table, and scroll instead of wrapping."""
    with elements.line(classes="plan"):
        for is_table, part in groupby(lines[:_LINES_MAX], aligned.__contains__):
            with Tag("div", "first-rows", tabindex=0) if is_table else nullcontext():
                for line in part:
                    elements.line(line if is_table else in_words(line))
        if rest := lines[_LINES_MAX:]:
            with Tag("details"):
                Tag("summary", text=plural(len(rest), "more line"))
                elements.line(" · ".join(map(in_words, rest)))


def _result(result: ImportResult, plan: ImportPlan) -> None:
    with elements.card("Done", classes="stack"):
        with elements.line(f"Recorded {result.recorded}"):
            if result.transactions:
                elements.text(", in ")
                count = plural(result.transactions, "transaction")
                elements.link(count, f"/blocks/{result.height}")
            elements.text(".")
        for firings in result.firings:
            elements.line(advice.in_browser(firings.sentence(is_done=True)))
        if result.rejections:
            elements.alarm("The ledger rejected a part of it.")
            _lines([*map(str, result.rejections)])
        for revision in plan.revisions:
            with elements.line():
                elements.link(f"Show the design {revision.name}", f"/twins/{revision.design}")
        with elements.line():
            elements.link("Show the twins", "/twins")
