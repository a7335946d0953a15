"""The slowest blocks of hand-overs and reports, and of deciding a custodian's access."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Final

from scripts.benchmark.chain import ADMIN, Chain, admin_of
from scripts.benchmark.hostile.filling import NAMES, Attack, append, many, signed, with_other_admins
from twinledger.client import operations as op
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins import approvals
from twinledger.core.twins.access_rules import Effect, Permission, upwards
from twinledger.v1.operation_pb2 import Operation

_OWNER, _CARRIER = NAMES[:2]
_BOTH: Final = (ADMIN, admin_of(_CARRIER))
_COUNT: Final = 1_000
"""More twins than one block can hand over."""
_PARTS: Final = 160
_TEXT: Final = "x" * 1_000
_PHOTO: Final = "/".join(["p" * 64] * 8)
_DEEP: Final = "/".join("abcdefg")


def attacks(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks as the chain is ready. None of their blocks may be kept."""
    yield from _operations(chain)
    yield from _pallets(chain)
    yield from _access(chain)


def _run(chain: Chain, operations: Sequence[Operation], by: Sequence[Signer] = _BOTH) -> None:
    for start in range(0, len(operations), 100):
        append(chain, [signed(chain, operations[start : start + 100], by, 0)])


def _box(number: int) -> str:
    return f"box-{number % _COUNT}"


def _handing(number: int, **fields: Any) -> Operation:
    return op.hand_over(_box(number), _OWNER, _CARRIER, **fields)


def _operations(chain: Chain) -> Iterator[Attack]:
    boxes, readers = [*map(_box, range(_COUNT))], [f"member:{each}" for each in NAMES[:32]]
    _run(chain, [*map(op.create_twin, boxes)])
    _run(chain, [op.put_content(each, f"file/{_PHOTO}", bytes(32), readers) for each in boxes])
    builders: dict[str, Callable[[int], Operation]] = {
        "hand over": _handing,
        "hand over with a note": partial(_handing, note=_TEXT),
        "hand over with a photo": partial(_handing, photo=_PHOTO, photo_version=2),
        "report on custody": lambda n: op.report_custody(_box(n), _OWNER, "x", lost=True),
        "report at length": lambda n: op.report_custody(_box(n), _OWNER, _TEXT, lost=True),
        "sell and keep custody": lambda n: op.transfer_twin(_box(n), _CARRIER, keep_custody=True),
    }
    for name, build in builders.items():
        yield Attack(name, many(build, 10), lambda _: _BOTH)
    yield Attack("hand over by many authors", many(_handing, 10), with_other_admins)


def _pallets(chain: Chain) -> Iterator[Attack]:
    """Each part reads its pallet's entry, which has the longest note and reservation."""
    inside, answers = {"container": "", "relationship": "contains"}, []
    for first in range(0, 6 * _PARTS, _PARTS):
        inside["container"], parts = _box(first), range(first + 1, first + _PARTS)
        _run(chain, [op.relate(_box(first), "contains", _box(each)) for each in parts])
        offer = [_handing(first, note=_TEXT), *[_handing(each, **inside) for each in parts]]
        _run(chain, [op.ask_approval(offer, [f"member:{_CARRIER}"], "at the dock")], [ADMIN])
        number = approvals.approval_count(chain.stores.chain.get(approvals.COUNT_KEY))
        approval = approvals.find_approval(chain.stores.chain, number)
        answers.append(partial(op.approve, number, approval.hash if approval else b""))
    for name, text in (("accept a pallet", ""), ("accept a pallet with a reservation", _TEXT)):
        made = [[answer(text)] for answer in answers]
        yield Attack(name, made.__getitem__, lambda _: _BOTH[1:], at_most=len(made))


def _access(chain: Chain) -> Iterator[Attack]:
    """Delegates match the most subjects. Every level of the path has rules, and none for them."""
    names = [IdentityName(f"{_CARRIER}/delegate-{number}") for number in range(7)]
    staff = [Signer(name, SigningKey.load(name.encode().ljust(32))) for name in names]
    _run(chain, [op.admit_identity(it.identity, it.key.public_key, Role.DELEGATE) for it in staff])
    rules = [
        op.rule(subject, [Permission.READ], path=path, effect=effect)
        for path in upwards(f"reported/{_DEEP}")
        for subject in ("custodian", "custodian:delegate", "custodian:operator")
        for effect in Effect
    ]
    _run(chain, [op.create_twin("held")])
    _run(chain, [op.put_rule("held", each) for each in rules])
    update = [op.update_twin("held", set={f"{_DEEP}/{number}": 1 for number in range(100)})]
    yield Attack("deep update by many strangers", lambda _: update, lambda _: [*staff, ADMIN])
    _run(chain, [op.hand_over("held", _OWNER, _CARRIER)])
    yield Attack("deep update by many custodians", lambda _: update, lambda _: [*staff, ADMIN])
