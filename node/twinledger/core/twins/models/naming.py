"""Finds the model that a user means by a name. It is pure.

The ledger takes any text that does not begin with ``dtmi:`` for a free label. For users, a text
such as ``Pump`` is the *short name* of ``dtmi:maker:Pump;1`` once that is registered, and
``label:Pump`` is the free label in any case.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from copy import copy
from typing import Final, Self

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.models.records import CHECKED_PREFIX

LABEL_PREFIX: Final = "label:"
_NAMED_MAX: Final = 10
_SIGN_WITH_ID: Final = (
    "A signed transaction is sent as it is, so sign it again with the model's id. For the label,"
    f" submit the operation unsigned, and put {LABEL_PREFIX} before the name."
)
_SIGN_WITHOUT_PREFIX: Final = "A signed transaction is sent as it is. Sign it without the prefix."


def is_free_label(model: str) -> bool:
    """Returns whether a twin's model is neither empty nor the id of a registered model."""
    return bool(model) and not model.startswith(CHECKED_PREFIX)


def may_be_short_name(name: str) -> bool:
    """Returns whether the meaning of a name depends on the models that are registered."""
    return is_free_label(name) and not name.startswith(LABEL_PREFIX)


def explicit_name(model: str) -> str:
    """Returns a name that stands for exactly this stored id or label, whatever is registered."""
    return LABEL_PREFIX + model if is_free_label(model) else model


def unknown_model(name: str) -> LedgerError:
    """Returns the refusal of a list for a name that is neither a model's nor a twin's label."""
    detail = f"there is no model {excerpt(name)}, and no twin that you may see has that label"
    advice = f"Check the name. If you mean the label, write {excerpt(LABEL_PREFIX + name)}."
    return LedgerError(Code.BAD_FILTER, detail, next_step=advice)


class AmbiguousModel(LedgerError):  # noqa: N818 - named like `InvalidRule`
    """A short name may stand for several things. Its code is BAD_MODEL."""

    def __init__(
        self, name: str, model_ids: Sequence[str], meaning: str = "is", next_step: str = ""
    ) -> None:
        listed = ", ".join(model_ids[:_NAMED_MAX])
        if len(model_ids) > _NAMED_MAX:
            listed += f" and {len(model_ids) - _NAMED_MAX} more"
        detail = f"{excerpt(name)} {meaning} the short name of {listed}"
        advice = f"Name the model by its id, or write {excerpt(LABEL_PREFIX + name)} for the label."
        message = f"The model is ambiguous: {detail}."
        super().__init__(Code.BAD_MODEL, detail, message=message, next_step=next_step or advice)


class ModelNames:
    """The registered models, by their short names."""

    def __init__(self, model_ids: Iterable[str]) -> None:
        self.model_ids: Final = tuple(model_ids)
        self._used_labels: Collection[str] = ()
        self._namesakes = defaultdict[str, list[str]](list)
        for model_id in self.model_ids:
            self._namesakes[_last_part(model_id)].append(model_id)

    def with_labels(self, used: Collection[str]) -> Self:
        """Returns a copy for a company whose free labels, `used`, may be meant by short names."""
        names = copy(self)
        names._used_labels = used  # noqa: SLF001 - its own class
        return names

    def candidates(self, name: str) -> list[str]:
        """Returns the models whose ids end in a name, whatever its case and their versions."""
        if not may_be_short_name(name):
            return []
        ending = f":{_stem(name).casefold()}"
        namesakes = self._namesakes.get(_last_part(name), [])
        return sorted(
            namesake for namesake in namesakes if _stem(namesake).casefold().endswith(ending)
        )

    def resolve(self, name: str, *, any_version: bool = False) -> str:
        """Returns the id or the free label to store for a name.

        With `any_version`, it is for something that covers all versions of a model.

        Raises:
            AmbiguousModel: with the candidates.
        """
        versions = self._versions(name)
        if not versions:
            return name.removeprefix(LABEL_PREFIX)
        if name in self._used_labels:
            meaning = "is a free label that your company uses, and also"
            raise AmbiguousModel(name, versions, meaning)
        if len(versions) > 1 and not any_version:
            raise AmbiguousModel(name, versions)
        return versions[0]

    def matching(self, name: str) -> frozenset[str]:
        """Returns the ids and labels that a list for a name includes, or raises AmbiguousModel.

        A short name includes all versions of its model, and the twins that have it as a label.
        """
        return frozenset([name.removeprefix(LABEL_PREFIX), *self._versions(name)])

    def check_stored(self, label: str) -> None:
        """Refuses a label in a signed transaction if its author may have meant something else.

        A label that the author's company uses already is taken as meant.

        Raises:
            LedgerError: BAD_MODEL.
        """
        if label.startswith(LABEL_PREFIX):
            message = f"The label {excerpt(label)} would be stored with its prefix."
            raise LedgerError(Code.BAD_MODEL, message=message, next_step=_SIGN_WITHOUT_PREFIX)
        if label not in self._used_labels and (candidates := self.candidates(label)):
            meaning = "would be stored as a free label, but is"
            raise AmbiguousModel(label, candidates, meaning, _SIGN_WITH_ID)

    def _versions(self, name: str) -> list[str]:
        """Returns the versions of the one model that has a short name; none if no model has it."""
        candidates = self.candidates(name)
        version = name.partition(";")[2]
        versions = [
            candidate for candidate in candidates if version in ("", candidate.partition(";")[2])
        ]
        if candidates and len({_stem(version) for version in versions}) != 1:
            raise AmbiguousModel(name, candidates)
        return versions


def _stem(name: str) -> str:
    return name.partition(";")[0]


def _last_part(name: str) -> str:
    return _stem(name).rpartition(":")[2].casefold()
