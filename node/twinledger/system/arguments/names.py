"""Annotations for arguments that take a plant's own names. The function gets the ledger's form."""

from typing import Annotated, TypeAlias

from twinledger.core.ledger import escapes
from twinledger.system.arguments.forms import Escaped

TwinName: TypeAlias = Annotated[str, Escaped(escapes.escape_twin_id)]
"""A twin's id or its own name, such as `AHU 1/2`."""
TwinPrefix: TypeAlias = Annotated[str, Escaped(escapes.escape_prefix)]
PathName: TypeAlias = Annotated[str, Escaped(escapes.escape_path)]
"""The path of a property, series, command, event or file, such as `Motor current`."""
LinkName: TypeAlias = Annotated[str, Escaped(escapes.escape_relationship)]
"""The name of a relationship."""
KeyName: TypeAlias = Annotated[str, Escaped(escapes.escape_key)]
"""A part of a twin, such as `reported/Motor current` or `relationship/feeds/AHU 1/2`."""
