"""The questions that only a file's user can decide, with their possible answers."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.ledger.errors import Code, LedgerError

_NAMED_MAX: Final = 8


class Answer(NamedTuple):
    """One way to decide a question.

    Attributes:
        label: Its meaning in the user's words, such as "the day comes first".
        options: The options to add, as `TableMapping.of` takes them. None removes one.
        blank: A word such as NAME that ends a value of `options`, and that the user replaces.
        is_safe: Whether it can be advised unseen: it loses, mixes and misreads nothing.
    """

    label: str
    options: Mapping[str, object]
    blank: str = ""
    is_safe: bool = False


class Doubts:
    """Collects what only the user can decide, so that one message names all the options."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._sentences: dict[object, str] = {}
        self._answers: dict[object, Sequence[Answer]] = {}
        self._options: set[str] = set()

    def add(
        self,
        sentence: str,
        options: str = "",
        *,
        topic: object = None,
        line: int = 0,
        answers: Sequence[Answer] = (),
    ) -> None:
        """Adds a doubt with the options that decide it, unless there is one on this topic.

        The first of `answers` is the likeliest.
        """
        self._answers.setdefault(topic or sentence, answers)
        self._options.update(() if topic in self._sentences else options.split())
        text = f"line {line}: {sentence}" if line else sentence
        self._sentences.setdefault(topic or sentence, text)

    def stop_if_any(self) -> None:
        """Raises FILE_AMBIGUOUS if there is a doubt."""
        if self._sentences:
            raise self.error()

    def error(self) -> LedgerError:
        """Returns the error that states the doubts."""
        first, *others = self._sentences.values()
        detail = f"{self._name}{',' if first.startswith('line ') else ':'} {first}"
        questions = [detail, *others[:_NAMED_MAX]]
        if more := len(others[_NAMED_MAX:]):
            questions[-1] += f". There are {more:,} more like these"
        fields = {"problem": "\n".join(questions), "options": " ".join(sorted(self._options))}
        return LedgerError(Code.FILE_AMBIGUOUS, ". Also, ".join(questions), fields=fields)
