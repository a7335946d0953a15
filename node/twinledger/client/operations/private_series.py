"""Builders for the operations on private series. They need protocol 3."""

from collections.abc import Iterable

from twinledger.client.operations._fields import Operation
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.names import PathName, TwinName
from twinledger.v1 import private_series_pb2


@checked
def bind_series(
    twin_id: TwinName,
    series: Iterable[PathName],
    readers: Iterable[str],
    *,
    keep_days: int = 0,
    replaces: bool = False,
    reopens: bool = False,
    as_of: int = 0,
    expected_version: int | None = None,
) -> Operation:
    """Makes series private. One of the readers must be of the twin's owner.

    With `replaces`, private ones get these readers from now on. With `reopens`, an erased period
    takes samples again. With `as_of`, it fails if their readers have changed after that height.
    """
    return Operation(
        bind_series=private_series_pb2.BindSeries(
            twin_id=twin_id,
            series=sorted(set(series)),
            readers=sorted(set(readers)),
            keep_days=keep_days,
            replaces=replaces,
            reopens=reopens,
            as_of=as_of,
            expected_version=expected_version,
        )
    )


@checked
def unshare_series(
    twin_id: TwinName,
    series: Iterable[PathName],
    readers: Iterable[str],
    *,
    former_owner: str = "",
    expected_version: int | None = None,
) -> Operation:
    """Takes the periods of the twin's owner, or of a former one, away from readers."""
    return Operation(
        unshare_series=private_series_pb2.UnshareSeries(
            twin_id=twin_id,
            series=sorted(set(series)),
            readers=sorted(set(readers)),
            former_owner=former_owner,
            expected_version=expected_version,
        )
    )


@checked
def erase_series(
    twin_id: TwinName,
    series: Iterable[PathName],
    *,
    former_owner: str = "",
    expected_version: int | None = None,
) -> Operation:
    """Asks every holder to destroy the periods of the twin's owner, or of a former one."""
    return Operation(
        erase_series=private_series_pb2.EraseSeries(
            twin_id=twin_id,
            series=sorted(set(series)),
            former_owner=former_owner,
            expected_version=expected_version,
        )
    )


@checked
def set_private_model(model: str, readers: Iterable[str], *, keep_days: int = 0) -> Operation:
    """Makes the series of the member's twins of a model private.

    With no `readers`, new series of the model may be public again.
    """
    return Operation(
        set_private_model=private_series_pb2.SetPrivateModel(
            model=model, readers=sorted(set(readers)), keep_days=keep_days
        )
    )


@checked
def commit_segment(
    collection: str,
    day: int,
    *,
    root: bytes,
    file: bytes,
    hours: int,
    as_of: int,
    corrects: bool = False,
) -> Operation:
    """Adds a segment, which must be staged at its holders already, to a collection's day."""
    return Operation(
        commit_segment=private_series_pb2.CommitSegment(
            collection=collection,
            day=day,
            root=root,
            file=file,
            hours=hours,
            as_of=as_of,
            corrects=corrects,
        )
    )


@checked
def seal_day(
    collection: str,
    day: int,
    *,
    number: int,
    segments: int,
    digest: bytes,
    root: bytes,
    file: bytes,
) -> Operation:
    """States that a staged file holds all that counts of a day's first segments."""
    return Operation(
        seal_day=private_series_pb2.SealDay(
            collection=collection,
            day=day,
            number=number,
            segments=segments,
            digest=digest,
            root=root,
            file=file,
        )
    )


@checked
def answer_seal(
    collection: str, day: int, *, number: int, root: bytes, confirms: bool
) -> Operation:
    """Confirms or disputes a seal."""
    return Operation(
        answer_seal=private_series_pb2.AnswerSeal(
            collection=collection, day=day, number=number, root=root, confirms=confirms
        )
    )
