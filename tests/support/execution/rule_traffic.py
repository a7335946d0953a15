"""Random blocks in which rules are added, accepted and disabled, and twins meet them."""

from collections.abc import Iterator
from typing import Any, Final

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain
from tests.support.execution.hostile import Hostile
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.ledger.wire import (
    batch,
    create,
    delete,
    put_rule,
    put_sign_off,
    record,
    relate,
    set_,
    transfer,
    unrelate,
    update,
)
from twinledger.client.operations import accept_rule, disable_rule
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.rules.records import load_head
from twinledger.v1.operation_pb2 import Operation

ADMINS: Final = {"utility": UTILITY, "maker": MAKER}
TWINS: Final = ("m0", "m1", "m2", "m3")
NAMES: Final = ("a", "a-1", "b", "c", "d", "e")
SCOPES: Final = (*[f'model "{MODEL}"'] * 4, 'twin "m0"', 'twin "m1"', 'model "Order"')
RULES: Final = (
    "require !has(reported.x) || x != 7",
    "require !has(reported.sum) || sum != 2",
    "derive sum = x + y",
    "derive ratio = x / y",
    "derive desired.list = [x, y.a, telemetry.t]",
    'derive map = {"b": x, "a": [y], "é": now}',
    "when x < 1 then set y = x set x = 1",
    "when x > 0 at most once in 2s then set x = y on feeds raise high(x)",
    "when y == 1 || y.a == 1 then send stop([x]) within 3s send stop on feeds within 1s",
    'when telemetry.t < 1 at most once in 5us then create "Order" related by about with x = 7',
    'when x != y then create "Order" related by about with x = x, y = y',
    "when y.b.exists(each, each > x) then raise odd(string(x) + string(y.a))",
)
VALUES: Final[tuple[Any, ...]] = (
    *(0, 1, 7, -1) * 3,
    *(2**63 - 1, 0.5, -0.0, 1e308, True, None, "é", b"\xff", [1], {"a": 1, "b": [2, 0.5]}),
)


class RuleTraffic(Hostile):
    """Makes blocks for a chain of two members from one seed."""

    def blocks(self, chain: Chain, rounds: int) -> Iterator[bytes]:
        """Yields payloads. Each must be executed and kept before the next is asked for."""
        admins = [UTILITY, MAKER] * 2
        made = [create(twin_id, set_("x", 1), model=MODEL) for twin_id in TWINS]
        yield chain.payload(*[chain.sign(op, by=[by]) for op, by in zip(made, admins, strict=True)])
        for _ in range(rounds):
            signed = [self._about_rules(chain) for _ in range(4)]
            signed += [self.transaction(chain) for _ in range(16)]
            signed += [self.spoilt(chain, signed[:4]) for _ in range(2)]
            self._random.shuffle(signed)
            yield chain.payload(*signed, time_us=chain.now_us + SECOND_US)

    def transaction(self, chain: Chain) -> bytes:
        ids = [self._one_of(TWINS) for _ in range(self._one_of((1, 1, 2, 3)))]
        first = ADMINS[load_twin(chain.state, TwinId(ids[0])).owner]
        authors: list[Signer] = [first, MAKER if first is UTILITY else UTILITY]
        return chain.sign(*[self._about_twin(chain, each) for each in ids], by=authors)

    def _about_rules(self, chain: Chain) -> bytes:
        member, name = self._one_of(tuple(ADMINS)), self._one_of(NAMES)
        rule = f"{self._one_of(tuple(ADMINS))}/{name}"
        new = definition(self._one_of(RULES), name, self._one_of(SCOPES))
        operations = self._one_of(
            (
                *[adopted(new, member, load_head(chain.state, f"{member}/{name}").latest + 1)] * 4,
                [accept_rule(rule, load_head(chain.state, rule).latest)],
                [disable_rule(rule, everywhere=self._random.random() < 0.5)],
            )
        )
        if self._random.random() < 0.3:
            operations = [*operations, self._about_twin(chain, self._one_of(TWINS))]
        others = [admin for each, admin in ADMINS.items() if each != member]
        return chain.sign(*operations, by=[ADMINS[member], *self._one_of(([], others))])

    def _about_twin(self, chain: Chain, twin_id: str) -> Operation:
        path, member = self._one_of("xy"), self._one_of(tuple(ADMINS))
        if self._random.random() < 0.7:
            observed = self._one_of((None, None, 3, chain.now_us - 1, 2**63 - 1))
            return update(twin_id, set_(path, self._one_of(VALUES)), observed=observed)
        rights, other = (Permission.READ, Permission.WRITE), self._one_of(TWINS)
        sample = batch("t", [self._random.randrange(30)], [self._one_of((0, 2))])
        part = f"reported/{path}"
        return self._one_of(
            (
                *[record(twin_id, sample)] * 4,
                *[relate(twin_id, "feeds", other)] * 2,
                unrelate(twin_id, "feeds", other),
                update(twin_id, delete(path)),
                transfer(twin_id, member),
                put_rule(twin_id, f"member:{member}", *rights),
                put_rule(twin_id, "everyone:operator", rights[0], path=part, effect=Effect.REVOKE),
                put_sign_off(twin_id, 1, [f"member:{member}"], Permission.WRITE, path=part),
            )
        )
