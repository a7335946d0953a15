"""Reads a TOML file of settings into a pydantic model."""

import os
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, get_args

from pydantic import BaseModel, ConfigDict, ValidationError

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.text import plain_text

NODE_PREFIX: Final = "TWINLEDGER_"
MIRROR_PREFIX: Final = "TWINLEDGER_MIRROR_"
_NONE: Final = MappingProxyType[str, str]({})


class Section(BaseModel):
    """A table of the file. Unknown keys are errors, so that a mistyped key is noticed."""

    model_config = ConfigDict(extra="forbid", frozen=True)


def read_settings[Whole: Section](
    path: Path, model: type[Whole], variables: Mapping[str, str] = _NONE, text: str | None = None
) -> Whole:
    """Reads and checks a file. Validators get its folder as their context.

    Args:
        path: The file.
        model: Its tables.
        variables: Settings that override the file's, as `setting_variables` returns them.
        text: The file's content, if it is not written yet.

    Raises:
        LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
    """
    try:
        content = tomllib.loads(plain_text(path.read_bytes()).decode() if text is None else text)
        for name, value in variables.items():
            _override(content, name, value)
        return model.model_validate(content, context=path.resolve().parent)
    except OSError as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {error.strerror}") from error
    except ValidationError as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {sentences(error, variables)}") from error
    except ValueError as error:  # of TOML, of its encoding, or of an integer with too many digits
        raise LedgerError(Code.CONFIG_INVALID, f"{path}: {error}") from error
    except RecursionError:
        raise LedgerError(Code.CONFIG_INVALID, f"{path} is nested too deeply") from None


def setting_variables(prefix: str = NODE_PREFIX) -> dict[str, str]:
    """Returns one program's variables from the environment: its prefix, and then TABLE__KEY.

    The two underscores set them apart from those that Kubernetes defines for each service.
    """
    names = [name for name in all_setting_variables() if _prefix_of(name) == prefix]
    return {name: os.environ[name] for name in sorted(names)}


def variables_of(model: type[Section], prefix: str = NODE_PREFIX) -> list[str]:
    """Returns the variable of every setting in a file's tables."""
    return [
        f"{prefix}{table}__{key}".upper()
        for table, field in model.model_fields.items()
        for kind in get_args(field.annotation) or [field.annotation]
        for key in getattr(kind, "model_fields", ())
    ]


def spelling_warnings(variables: Iterable[str]) -> list[str]:
    """Warns of these variables where the environment has them with one underscore for two.

    They are not refused, because a user's own script may have such a name.
    """
    spellings = {name.replace("__", "_"): name for name in variables if name not in os.environ}
    wrong = sorted(spellings.keys() & os.environ.keys())
    return [f"{name} is ignored. The setting is {spellings[name]}." for name in wrong]


def connector_prefix(name: str) -> str:
    """Returns how the variables of a connector begin."""
    return f"{NODE_PREFIX}{name.upper().replace('-', '_')}_"


def all_setting_variables() -> set[str]:
    """Returns the names of the environment's variables that override any program's settings."""
    return {name for name in os.environ if name.startswith(NODE_PREFIX) and "__" in name}


def _prefix_of(variable: str) -> str:
    """Returns the prefix of the program that a variable is for. The node's is the shortest."""
    from twinledger.system.plugins import CONNECTORS, entry_points  # noqa: PLC0415 - slow to import

    if variable.startswith(MIRROR_PREFIX):
        return MIRROR_PREFIX
    connectors = [connector_prefix(entry.name) for entry in entry_points(CONNECTORS)]
    for prefix in sorted(connectors, key=len, reverse=True):
        # A further underscore makes it a table of the node that has a connector's name.
        if variable.startswith(prefix) and not variable.startswith(f"{prefix}_"):
            return prefix
    return NODE_PREFIX


def _table_and_key(variable: str) -> list[str]:
    """Returns the table and the key that a variable sets. An empty key means the whole table."""
    return variable.removeprefix(_prefix_of(variable)).lower().split("__", 1)


def _override(content: dict[str, Any], variable: str, text: str) -> None:
    """Sets a variable's value. An empty one restores the default; tables and lists are TOML."""
    table, key = _table_and_key(variable)
    is_list = text.startswith("[") and text.rstrip().endswith("]")  # unlike [::1]:7101
    try:
        is_toml = is_list or text.startswith("{")
        value = tomllib.loads(f"value = {text}")["value"] if is_toml else text
    except (ValueError, RecursionError) as error:
        example = 'a list like ["value"]' if is_list else 'a table like { name = "value" }'
        raise LedgerError(Code.CONFIG_INVALID, f"{variable}: write {example}") from error
    if not key:
        content[table] = value
        if not text:
            del content[table]
    elif isinstance(settings := content.setdefault(table, {}), dict):
        settings[key] = value
        if not text:
            del settings[key]
    elif isinstance(settings, list):
        detail = f"{variable}: {table} is a list, so set it as a whole"
        raise LedgerError(Code.CONFIG_INVALID, detail)


def sentences(error: ValidationError, variables: Mapping[str, str] = _NONE) -> str:
    """Names each wrong setting and its fault, but not its value, which may be a secret."""
    faults = []
    for fault in error.errors():
        key = ".".join(map(str, fault["loc"]))
        text = fault["msg"].removeprefix("Value error, ")
        if fault["type"] == "extra_forbidden":
            text = "there is no such setting"
        elif fault["type"] == "tuple_type":
            is_table = isinstance(fault["input"], dict)
            text = f"write [[{key}]], with two brackets" if is_table else "it must be a list"
        faults.append(
            f"{key}{_variables_setting(fault['loc'], variables)}: {text}" if key else text
        )
    return "; ".join(faults)


def _variables_setting(location: Sequence[object], variables: Mapping[str, str]) -> str:
    """Names the variables that set this table or key, or something within it."""
    names = [
        name
        for name in variables
        if all(part in ("", at) for part, at in zip(_table_and_key(name), location, strict=False))
    ]
    return f" (set by {', '.join(names)})" if names else ""
