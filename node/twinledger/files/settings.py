"""Reads a TOML file of settings into a pydantic model."""

import tomllib
from pathlib import Path
from typing import TypeVar

from pydantic import BaseModel, ConfigDict, ValidationError

from twinledger.files.text import plain_text
from twinledger.ledger.errors import Code, LedgerError


class Section(BaseModel):
    """A table of the file. Unknown keys are errors, so that a mistyped key is noticed."""

    model_config = ConfigDict(extra="forbid", frozen=True)


Whole = TypeVar("Whole", bound=Section)


def read_settings(path: Path, model: type[Whole]) -> Whole:
    """Reads and checks a file. Validators get its folder as their context.

    Raises:
        LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
    """
    try:
        content = tomllib.loads(plain_text(path.read_bytes()).decode())
        return model.model_validate(content, context=path.resolve().parent)
    except OSError as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {error.strerror}") from error
    except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {error}") from error
    except ValidationError as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {_sentences(error)}") from error


def _sentences(error: ValidationError) -> str:
    sentences = []
    for fault in error.errors():
        key, text = ".".join(map(str, fault["loc"])), fault["msg"].removeprefix("Value error, ")
        if fault["type"] == "extra_forbidden":
            text = "there is no such setting"
        elif fault["type"] == "tuple_type":
            is_table = isinstance(fault["input"], dict)
            text = f"write [[{key}]], with two brackets" if is_table else "it must be a list"
        sentences.append(f"{key}: {text}" if key else text)
    return "; ".join(sentences)
