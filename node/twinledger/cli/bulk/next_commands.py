"""Writes the running import as a command with other files and options, to be pasted."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import click
from click.core import ParameterSource

from twinledger.bulk.questions import FileAnswer
from twinledger.bulk.tables.mapping import TABLE_OPTIONS, Options, TableMapping
from twinledger.cli.shell.output import wants_json
from twinledger.cli.shell.table_options import placeholder, saved_mapping
from twinledger.core.ledger.catalogue.steps import PROGRAM
from twinledger.system.files import shells
from twinledger.system.files.platform import is_windows

_DEFAULTS: Final = (("on_conflict", "stop"), ("copies", 0))


def import_command(files: Sequence[str], options: Options, *open_words: str) -> str:
    """Returns the command. `options` replace those for tables, and override the others.

    Only what the user typed is repeated, and nothing of the environment or of a key's file.
    """
    ctx = click.get_current_context()
    typed = {
        key: value
        for key, value in ctx.params.items()
        if ctx.get_parameter_source(key) is ParameterSource.COMMANDLINE
    }
    others = {key: value for key, value in {**typed, **options}.items() if key not in TABLE_OPTIONS}
    del others["files"]
    of_tables = TableMapping.among(options).given()
    saved = saved_mapping().given()
    if "mapping" in options:
        saved = {}
    if saved.keys() <= of_tables.keys():
        of_tables = {key: value for key, value in of_tables.items() if saved.get(key) != value}
    else:  # no option takes a saved one back
        del others["mapping"]
    paths = [f"./{file}" if file.startswith("-") and file != "-" else file for file in files]
    words = [*paths, *_words(of_tables), *open_words, *_words(others | {"json": wants_json()})]
    return " ".join([PROGRAM, "import", *map(_quoted, words)])


def with_answers(options: Options, answers: Sequence[FileAnswer]) -> Options:
    """Returns `options` with `answers` added. A blank in an answer becomes a placeholder."""
    for answer in answers:
        options = answer.filled(placeholder(answer.blank)).added_to(options)
    return options


def answer_words(answer: FileAnswer) -> str:
    """Returns an answer as it is typed."""
    removed = [f"(without {_flag(key)})" for key, value in answer.options.items() if value is None]
    return " ".join([*map(_quoted, _words(answer.added_to({}))), *removed])


def _flag(key: str) -> str:
    return next(
        parameter.opts[0]
        for parameter in click.get_current_context().command.params
        if parameter.name == key
    )


def _words(options: dict[str, Any]) -> Iterator[str]:
    for key, given in options.items():
        if given is True:
            yield _flag(key)
        elif given is not False and given not in (None, "") and (key, given) not in _DEFAULTS:
            if isinstance(given, dict):
                yield from _words({key: [f"{name}={value}" for name, value in given.items()]})
                continue
            for value in given if isinstance(given, tuple | list) else [given]:
                yield from (
                    _flag(key),
                    "tab" if (key, value) == ("separator", "\t") else str(value),
                )


def _quoted(word: str) -> str:
    """Returns an argument without any character that could control the terminal."""
    if word.isprintable():
        return shells.quoted(word)
    if is_windows():
        units = memoryview(word.encode("utf-16-le", "surrogatepass")).cast("H")
        escaped = "".join(
            chr(unit) if chr(unit).isalnum() else f"$([char]{unit})" for unit in units
        )
        return f'"{escaped}"'
    raw = word.encode(errors="surrogateescape")
    escaped = "".join(chr(byte) if bytes([byte]).isalnum() else f"\\{byte:03o}" for byte in raw)
    return f"\"$(printf '{escaped}')\""
