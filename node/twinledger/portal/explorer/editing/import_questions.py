"""An import's questions as a part of its form, beside the file's first rows or below its plan."""

from collections.abc import Sequence
from typing import Final

from twinledger.bulk.questions import FileAnswer, FileQuestion, FirstRows, Inquiry
from twinledger.core.proofs.wording.phrases import capital
from twinledger.portal.explorer import elements, viewer_zone
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.editing.import_options import OPTIONS, add_fields, in_words
from twinledger.portal.explorer.elements import Tag

_COLUMNS_MAX: Final = 40
_OF_THE_TABLE: Final = frozenset({"table", "sheet", "header_row", "separator", "id"})
_QUESTIONS_MAX: Final = 50


def add(
    inquiry: Inquiry, texts: forms.Fields, columns: Sequence[str], held: Sequence[FileAnswer]
) -> list[str]:
    """Adds the rows and the questions. Returns the options whose fields stand among them.

    `held` are the answers that were given about another table.
    """
    with Tag("div", "alarm attention", role="alert"):
        elements.line("The file can be read in more than one way.", "name")
        elements.line("Answer the questions, and show the plan again. (FILE_AMBIGUOUS)")
    drawn: list[str] = []
    with elements.line(classes="inquiry"):
        if inquiry.first_rows:
            _add_rows(inquiry.first_rows)
        with elements.line(classes="stack"):
            for number, question in enumerate(inquiry.questions[:_QUESTIONS_MAX]):
                keys = [
                    option
                    for option in _typed_options(question)
                    if option in OPTIONS and option not in drawn
                ]
                drawn += keys
                with Tag("fieldset"):
                    text = in_words(question.problem if question.answers else question.text)
                    is_word = text.partition(" ")[0].isalpha()  # and no name of a file
                    Tag("legend", text=capital(text) if is_word else text)
                    _add_answers(question.answers, str(number), held)
                    _add_fields(question, keys, texts, columns)
    return drawn


def add_to_plan(answers: Sequence[FileAnswer], form: Tag) -> None:
    """Adds the answers of a stopped plan. They stand outside the form that submits them."""
    with elements.line(classes="inquiry"), Tag("fieldset"):
        Tag("legend", text="How should the import go on?")
        _add_answers(answers, "plan", (), form.html_id)


def chosen_among(
    answers: Sequence[FileAnswer], texts: forms.Fields, name: str = "plan"
) -> FileAnswer | None:
    """Returns the answer that a submitted form has for the plan, or for one question."""
    for index, answer in enumerate(answers):
        text = texts.get(f"blank-{name}-{index}", "").strip()
        choice = texts.get(f"answer-{name}", str(index) if text else None)
        if choice == str(index) and (text or not answer.blank):
            return answer.filled(text)
    return None


def chosen(
    questions: Sequence[FileQuestion], texts: forms.Fields
) -> tuple[list[FileAnswer], list[FileAnswer]]:
    """Returns the answers that a submitted form has, but not those in the options' own fields.

    The second list has those after the choice of another table than the one that they are about.
    """
    valid = list[FileAnswer]()
    held = list[FileAnswer]()
    given = valid
    for number, question in enumerate(questions):
        if answer := chosen_among(question.answers, texts, str(number)):
            given.append(answer)
            is_first = chosen_among(question.answers[:1], texts, str(number))
            if not is_first and not _OF_THE_TABLE.isdisjoint(answer.options):
                given = held
    return valid, held


def _typed_options(question: FileQuestion) -> Sequence[str]:
    """Returns the options whose own fields answer a question."""
    is_typed = not question.answers or question.answers[0].is_mere_blank
    blanks = [key for answer in question.answers if answer.is_mere_blank for key in answer.options]
    return question.options if is_typed else blanks


def _add_answers(
    answers: Sequence[FileAnswer], name: str, held: Sequence[FileAnswer], form: str | None = None
) -> None:
    if all(file_answer.is_mere_blank for file_answer in answers):
        return
    if kept := next(
        (file_answer for file_answer in answers for a in held if file_answer.options == a.options),
        None,
    ):
        elements.note("You chose another table. Check that your answer holds for this one too.")
    for index, answer in enumerate(answers):
        with Tag("label", "tick"):
            # An answer that is set in advance could override what the user types into a field.
            is_set = answer is kept if kept else not index and answer.is_mere_blank
            radio = Tag("input", type="radio", name=f"answer-{name}", value=index, form=form)
            radio.set(defaultChecked=is_set)
            remark = " (recommended)" if answer.is_safe and not index else ""
            elements.text(in_words(answer.label) + remark)
        if answer.blank and not answer.is_mere_blank:
            elements.field(
                answer.blank.capitalize(), f"blank-{name}-{index}", autocomplete="off", form=form
            )


def _add_fields(
    question: FileQuestion, keys: Sequence[str], texts: forms.Fields, columns: Sequence[str]
) -> None:
    has_no_hint = all(answer.is_mere_blank for answer in question.answers[:1])
    if "zone" in keys and has_no_hint and not texts.get("zone"):
        zone = viewer_zone.current().key
        add_fields(keys, {**texts, "zone": zone}, columns)
        elements.note(f"Your browser's time zone is {zone}. Check that it is the file's.")
    elif keys:
        add_fields(keys, texts, columns)


def _add_rows(first: FirstRows) -> None:
    header = [name or f"Column {i}" for i, name in enumerate(first.header[:_COLUMNS_MAX], 1)]
    with elements.line(classes="stack"):
        part = f" ({len(header)} of {first.width:,} columns)" if first.width > len(header) else ""
        elements.note(f"The first rows of {first.file}{part}")
        region = Tag("div", "first-rows", tabindex=0, role="region", aria_label="The first rows")
    with region, Tag("table"):
        with Tag("thead"), Tag("tr"):
            for name in ("Line", *(header or ["Text"])):
                Tag("th", "exact", name, scope="col")
        with Tag("tbody"):
            for line, cells in first.rows:
                with Tag("tr"):
                    Tag("td", "quiet", str(line))
                    for cell in cells[:_COLUMNS_MAX]:
                        Tag("td", "exact", cell)
