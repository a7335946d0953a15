"""The slowest blocks of the operations of protocol 3, for `blocks`."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from scripts.benchmark.chain import ADMIN, Chain
from scripts.benchmark.hostile import custody
from scripts.benchmark.hostile.filling import NAMES, Attack, append, each_member, many, signed
from scripts.benchmark.hostile.protocol_2 import upgrade
from twinledger.client import operations as op
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.private.bindings import find_private_twin, private_series_of
from twinledger.core.twins.private.changing import SOLD_BYTES_MAX
from twinledger.core.twins.private.days import find_day
from twinledger.core.twins.tallies import private_bytes
from twinledger.v1.operation_pb2 import Operation

_READERS = [f"member:{each}" for each in NAMES[:32]]
_TWO = _READERS[:2]
_SERIES = [f"s{number}" for number in range(1_536)]


def attacks(chain: Chain) -> Iterator[Attack]:
    """Has the members agree on protocol 3, and yields the attacks as the chain is ready."""
    upgrade(chain, 3)
    for part in (_small_twins, _full_twins, _resold_twins, _days, _models, custody.attacks):
        yield from (replace(attack, kept=False) for attack in part(chain))


def _run(chain: Chain, *operations: Operation) -> None:
    append(chain, [signed(chain, operations, [ADMIN], 0)])


def _small_twins(chain: Chain) -> Iterator[Attack]:
    def bind(number: int, series: int = 1) -> Operation:
        return op.bind_series(f"p{number}", _SERIES[:series], _READERS, keep_days=number)

    _run(chain, *[op.create_twin(f"p{number}") for number in range(300)])
    yield Attack("bind one series", many(bind, 10))
    yield Attack("bind many series", many(partial(bind, series=400), 1))
    for start in range(0, 300, 100):
        _run(chain, *map(bind, range(start, start + 100)))
    yield Attack(
        "unshare a series", many(lambda n: op.unshare_series(f"p{n}", ["s0"], _TWO[1:]), 10)
    )
    yield Attack("erase a series", many(lambda n: op.erase_series(f"p{n}", ["s0"]), 10))


def _full_twins(chain: Chain) -> Iterator[Attack]:
    """`wide` twins have the most series, and `deep` ones the most bindings and collections."""
    for name, series, rounds in (("wide", _SERIES[:1_024], 5), ("deep", _SERIES[:4], 100)):
        twins = [f"{name}-{number}" for number in range(3)]
        for twin_id in twins:
            _run(chain, op.create_twin(twin_id))
            for turn in range(rounds):
                for part in (series[::2], series[1::2]):
                    days = 30_000 + turn % 64
                    _run(chain, op.bind_series(twin_id, part, _TWO, keep_days=days, replaces=True))
        yield from _of_full_twins(name, twins, series[:256])


def _resold_twins(chain: Chain) -> Iterator[Attack]:
    """Their owners have filled them as far as a transfer allows, with bindings or with readers."""
    both = [ADMIN, *each_member(1)]
    for name, readers, series in (("resold", _TWO, _SERIES), ("shared", _READERS, _SERIES[:256])):
        twins = [f"{name}-{number}" for number in range(3)]
        for twin_id in twins:
            _run(chain, op.create_twin(twin_id))
            size, turn = partial(private_bytes, chain.stores.chain, twin_id), 0
            while size() < 0.92 * SOLD_BYTES_MAX:
                for owner in () if (turn - 3) % 15 else (NAMES[1], NAMES[0]):
                    append(chain, [signed(chain, [op.transfer_twin(twin_id, owner)], both, 0)])
                part, turn = series[turn % 5 :: 5], turn + 1
                _run(chain, op.bind_series(twin_id, part, readers, keep_days=turn, replaces=True))
        yield from _of_full_twins(name, twins, series[: len(series) // 3])


def _of_full_twins(name: str, twins: list[str], series: list[str]) -> Iterator[Attack]:
    rule, both = op.rule("everyone", [Permission.READ]), [ADMIN, *each_member(1)]
    yield Attack(f"put a rule, {name} private twin", lambda n: [op.put_rule(twins[n % 3], rule)])
    for verb, build in {
        "bind": partial(op.bind_series, series=series, readers=_TWO, replaces=True),
        "unshare": partial(op.unshare_series, series=series, readers=_TWO[1:]),
        "erase": partial(op.erase_series, series=series),
        "transfer": partial(op.transfer_twin, new_owner=NAMES[1]),
        "hand over": partial(op.hand_over, giver=NAMES[0], receiver=NAMES[1]),
    }.items():
        made = [[build(each)] for each in twins]
        title, is_full = f"{verb}, {name} private twin", (verb, name) == ("bind", "deep")
        yield Attack(title, made.__getitem__, lambda _: both, refused=is_full, at_most=3)


def _segment(chain: Chain, twin_id: str, day: int) -> Operation:
    twin = find_private_twin(chain.stores.chain, twin_id)
    slots = private_series_of(chain.stores.chain, twin_id)[0].slots(twin.number if twin else 0)
    root, collection = max(slots).to_bytes(8) * 2 + bytes(32), slots[max(slots)].collection
    return op.commit_segment(
        collection, day, root=root, file=bytes(32), hours=1, as_of=chain.height
    )


def _on_day(segment: Operation, day: int) -> Operation:
    moved = Operation(commit_segment=segment.commit_segment)
    moved.commit_segment.day = day
    return moved


def _days(chain: Chain) -> Iterator[Attack]:
    for name, twin_id in (("small", "p0"), ("wide", "wide-0"), ("deep", "deep-0")):
        _run(chain, segment := _segment(chain, twin_id, 20_000))
        yield Attack(f"commit a segment, {name} twin", many(partial(_on_day, segment), 5))
    collection = _segment(chain, "p0", 0).commit_segment.collection
    day, root = find_day(chain.stores.chain, collection, 20_000), bytes(48)
    digest = day.digest if day else b""
    seal = partial(
        op.seal_day, collection, 20_000, segments=1, digest=digest, root=root, file=digest
    )
    answer = partial(op.answer_seal, collection, 20_000, root=root, confirms=True)
    yield Attack("seal a day", many(lambda n: seal(number=n + 1), 10))
    for number in range(1, 32):
        _run(chain, seal(number=number))
        append(chain, [signed(chain, [answer(number=number)], each_member(number), 0)])
    yield Attack("answer one of many seals", many(lambda _: answer(number=31), 10))


def _models(chain: Chain) -> Iterator[Attack]:
    def put(number: int) -> Operation:
        return op.set_private_model(f"M{number % 64}", _READERS, keep_days=number)

    _run(chain, *map(put, range(64)))
    yield Attack("set a private model", many(put, 10))
