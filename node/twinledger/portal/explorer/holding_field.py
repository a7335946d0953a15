"""The parameter `during` and its field: limits a period to a custodian's or an owner's times."""

from collections.abc import Sequence

from sqlalchemy import select

from twinledger.mirror.database import schema
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.holding import Holding
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.visit import Visit


def members_of(view: View) -> list[str]:
    """Returns the names that a field offers."""
    return [member.name for member in consortium.current(view).members]


def has_custody(view: View) -> bool:
    """Returns whether the reader sees any twin that was handed over."""
    twin_id = schema.custody.c.twin_id
    return view.row(select(twin_id).where(rights.sees(view, twin_id)).limit(1)) is not None


def chosen(visit: Visit) -> Holding:
    """Reads a parameter such as `held_by:polar`. Raises the error of a bad name."""
    name, _, text = visit.parameter("during").partition(":")
    return Holding.of(**{name: text}) if name in ("held_by", "owned_by", "group_by") else Holding()


def parameters(holding: Holding) -> list[tuple[str, str]]:
    """Returns `holding` as the query parameters of a REST ranking."""
    given = {"held_by": holding.held_by, "owned_by": holding.owned_by, "group_by": holding.group_by}
    return [(f"twin:{name}", text) for name, text in given.items() if text]


def add(visit: Visit, members: Sequence[str]) -> None:
    """Adds the field to a form."""
    options = {
        "": "Anybody's",
        "group_by:custodian": "By custodian",
        "group_by:owner": "By owner of the time",
        **{f"held_by:{member}": f"While held by {member}" for member in members},
        **{f"owned_by:{member}": f"While owned by {member}" for member in members},
    }
    given = visit.parameter("during")
    options.setdefault(given, given)  # so that the form tells the truth
    elements.choice("Whose time", "during", options, given)
