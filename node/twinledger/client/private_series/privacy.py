"""The options with which a writer asks for a private series."""

from collections.abc import Collection, Iterable
from datetime import timedelta
from typing import Final, NamedTuple, TypeAlias

from twinledger.core.inputs.durations import keep_days
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.rights import read_readers
from twinledger.core.twins.private.collections import EVERY_MEMBER, is_custodian, named_holders

Keep: TypeAlias = str | timedelta
"""A retention: `30d`, `8w`, `6mo`, `10y`, `forever`, or a timedelta."""


class Privacy(NamedTuple):
    """A writer's privacy options. Without any, only a private series gets private samples.

    Attributes:
        readers: The named readers, ascending; None unless public series are to become private.
        keep_days: The named retention, where 0 is for ever.
        copies: How many holders must have a segment; 0 for two, or one if there is no other.
        takes_existing_terms: Whether readers and retention are named only for the series that
            have none.
    """

    readers: tuple[str, ...] | None = None
    keep_days: int | None = None
    copies: int = 0
    takes_existing_terms: bool = False

    @classmethod
    def of(cls, readers: Iterable[str] | None, keep: Keep | None, copies: int = 0) -> "Privacy":
        """Reads the arguments of a call, or raises BAD_SUBJECT, BAD_READERS or BAD_REQUEST."""
        if readers is None and keep is None:
            return cls(copies=copies)
        if isinstance(readers, str):
            raise LedgerError(Code.BAD_REQUEST, f"readers is a list, such as [{readers!r}]")
        named = set(readers or ())
        read_readers(
            sorted(
                reader for reader in named if reader != EVERY_MEMBER and not is_custodian(reader)
            )
        )
        named_holders(named)
        return cls(tuple(sorted(named)), None if keep is None else keep_days(keep), copies)

    @property
    def is_asked(self) -> bool:
        """Whether all its samples are private."""
        return self.readers is not None

    @property
    def enforced(self) -> "Privacy":
        """These options for samples that must not be public, even if no reader is named."""
        return self._replace(readers=self.readers or ())

    def completed(
        self, owner: str, own: str = "", subjects: Collection[str] = ()
    ) -> tuple[str, ...]:
        """Returns the readers with the owner, and the `own` member unless they name the writer.

        Nor is that added beside `custodian`. Otherwise a carrier would get its rivals' legs.
        """
        readers = set(self.readers or ())
        is_named = any(
            reader in (EVERY_MEMBER, *subjects) or is_custodian(reader) for reader in readers
        )
        if own and not is_named:
            readers.add(f"member:{own}")
        if owner not in named_holders(readers):
            readers.add(f"member:{owner}")
        return tuple(sorted(readers))


AS_BOUND: Final = Privacy()
