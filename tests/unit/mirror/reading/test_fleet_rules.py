"""Fleet rules and custody in SQL decide as the node's code does, whatever happens to the twins."""

import random
from collections import Counter

import pytest
from sqlalchemy import literal, select

from tests.support.execution.chain import MAKER, START_US, UTILITY, signer
from tests.support.mirror.carried import handing
from tests.support.mirror.mirrored import Mirrored
from tests.support.twins.build import model
from twinledger.client import operations as op
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import Ground
from twinledger.core.twins.access_rules import Effect, FleetRule, Permission
from twinledger.core.twins.fleets import fleet_of_twin
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.visibility import Visibility
from twinledger.mirror.database import schema
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import driver_of
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import MigrateTwin, Operation

NOW_US = START_US + HOUR_US
PACK, PACK_2, BIG, HUGE, PACKER = (
    f"dtmi:utility:{each}" for each in ("Pack;1", "Pack;2", "Big;1", "Huge;1", "Packer;1")
)
MODELS = (PACK, PACK_2, BIG, HUGE, PACKER, "Pack", "Pack;1")
READERS = {"utility/delegate": Role.DELEGATE, "maker/operator": Role.OPERATOR}
READERS |= {"maker/device": Role.DEVICE}
SUBJECTS = ("everyone", "everyone:delegate", "member:maker", "identity:utility/delegate")
SUBJECTS += ("custodian", "custodian:operator", "custodian:device")
PATHS = ("", "", "reported", "reported/a", "reported/a/b", "reported/ab", "telemetry/soh")
KEYS = ("reported/a/b", "reported/ab", "telemetry/soh", "desired/a")
TWINS = [f"pack-{number}" for number in range(14)]


def begin(mirrored: Mirrored) -> None:
    mirrored.upgrade()
    mirrored.upgrade(3)
    definitions = [model(PACK), model(PACK_2), model(PACKER)]
    definitions += [model(BIG, extends=[PACK]), model(HUGE, extends=[BIG])]
    mirrored.run(*map(op.register_model, definitions))
    for name, role in READERS.items():
        admin = signer(f"{name.partition('/')[0]}/admin")
        mirrored.run(op.admit_identity(name, signer(name).key.public_key, role), by=[admin])


def any_operation(choices: random.Random) -> Operation:
    pick = choices.choice
    twin_id, path, subject = pick(TWINS), pick(PATHS), pick(SUBJECTS)
    effect, end = pick(list(Effect)), pick([None, None, NOW_US, NOW_US + 1])
    permission = pick([Permission.READ] * 4 + [Permission.ADMINISTER])
    rule = op.rule(subject, [permission], path=path, effect=effect, expires_at=end)
    guarded = pick([Permission.ADMINISTER] * 3 + [Permission.WRITE])
    sign_off = op.sign_off(1, ["member:maker"], [guarded], path=path, expires_at=end)
    weighted = {
        7: op.put_fleet_rule(pick(MODELS), rule),
        5: op.delete_fleet_rule(pick(MODELS), subject, path=path, effect=effect),
        6: handing(twin_id, *choices.sample(["utility", "maker"], 2)),
        4: op.put_rule(twin_id, rule),
        3: op.put_sign_off(twin_id, sign_off),
        2: Operation(migrate_twin=MigrateTwin(twin_id=twin_id, model=pick(MODELS[:5]))),
        1: op.transfer_twin(twin_id, pick(["utility", "maker"])),
    }
    return choices.choices([*weighted.values()], [*weighted])[0]


def compare(mirrored: Mirrored, reader: str, seen: Counter[str]) -> None:
    twin_id = schema.twins.c.twin_id
    with mirrored.database.reading(None) as connection:
        view = View.open(connection, reader, NOW_US)
        node = Visibility(mirrored.chain.state, view.reader, NOW_US)
        columns = [rights.reads(view, twin_id, k) for key in KEYS for k in (key, literal(key))]
        candidates = {each for (each,) in view.rows(rights.candidates(view))}
        for each, *decided in view.rows(select(twin_id, rights.sees(view, twin_id), *columns)):
            expected = [node.knows(each), *(node.reads(each, k) for k in KEYS for _ in "12")]
            assert decided == expected, (reader, each)
            assert each in candidates or not node.knows(each), (reader, each)
            twin = find_twin(node.state, each)
            access, fleet = node.access(twin), fleet_of_twin(node.state, twin)
            seen["guarded"] += sum(it.size for it in fleet.values()) > len(
                access.policy.fleet_rules
            )
            for key in KEYS:
                decision = access.decide(view.reader, Permission.READ, key)
                if decision.rule and decision.rule.subject.of_custodian:
                    seen[f"custodian {decision.allowed}"] += 1
                seen["held"] += decision.ground is Ground.DEFAULT and not reader.startswith(
                    twin.owner
                )
                if isinstance(decision.rule, FleetRule):
                    seen["granted" if decision.allowed else "revoked"] += 1
                    seen["inherited"] += not twin.model.startswith(decision.rule.model)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(each, marks=pytest.mark.full) for each in range(2, 8))]
)
def test_the_rules_in_sql_decide_as_the_nodes_code_does_after_any_operations(database_url, seed):
    choices, seen = random.Random(f"{seed} {database_url[:6]}"), Counter[str]()
    with Mirrored(database_url) as mirrored:
        begin(mirrored)
        sign = mirrored.chain.sign
        for owner, ids in ((UTILITY, TWINS[:7]), (MAKER, TWINS[7:])):
            created = [op.create_twin(i, model=m) for i, m in zip(ids, MODELS, strict=True)]
            mirrored.run(*created, by=[owner])
        for _ in range(5):
            authors = [choices.sample([UTILITY, MAKER], 2) for _ in range(30)]
            mirrored.append(*(sign(any_operation(choices), by=each) for each in authors))
            for reader in READERS:
                compare(mirrored, reader, seen)
        assert check(mirrored.database).findings == ()
    assert {*+seen} == {
        "granted",
        "revoked",
        "inherited",
        "guarded",
        "held",
        "custodian True",
        "custodian False",
    }


@pytest.mark.slow
def test_a_small_fleet_is_listed_without_looking_at_the_owners_other_twins(tmp_path):
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        begin(mirrored)
        for first in range(0, 1_500, 250):
            mirrored.run(*(op.create_twin(f"other-{first + n}", model="x") for n in range(250)))
        grant = op.rule("member:maker", [Permission.READ], path="telemetry/soh")
        mirrored.run(op.create_twin("huge", model=HUGE), op.put_fleet_rule(PACK_2, grant))
        hundreds: list[str] = []
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, "maker/operator", NOW_US)
            driver_of(connection).set_progress_handler(lambda: hundreds.append(""), 100)
            listed = [each.id for each in twins.page(view).items]
            driver_of(connection).set_progress_handler(None, 0)
        assert listed == ["huge"]
        assert 100 * len(hundreds) < 2 * 1_500  # the barest scan takes 3 a row
        assert mirrored.rows("SELECT owner, family, path, permissions FROM fleet_rules") == [
            ("utility", "dtmi:utility:Pack", "telemetry/soh", "read")
        ]
