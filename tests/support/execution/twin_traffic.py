"""Random transactions about twins, their policies and their people, each from a seed.

Most of them are such as members send, and meet one another's rules, sign-offs and limits.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain, identities, signer
from tests.support.execution.hostile import Hostile, ground, voting
from tests.support.ledger.wire import admit, batch, create, migrate, record, relate, set_, unrelate
from tests.support.twins import build
from tests.support.twins.content import properties
from twinledger.client.operations import (
    answer_command,
    erase_content,
    put_content,
    register_model,
    send_command,
    share_content,
)
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DAY_US, Limits
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.commands import load_list
from twinledger.core.twins.content.records import Content, find_content
from twinledger.core.twins.models import model_of
from twinledger.core.twins.models.table import lines_of
from twinledger.core.twins.reading import relationships, twins
from twinledger.v1 import governance_pb2, model_pb2
from twinledger.v1.operation_pb2 import Operation

Fields = dict[str, Any]
"""Those of a message."""

LIMITS: Final = Limits(
    max_properties=5, max_relationships=2, max_policy_rules=8, max_value_depth=2, max_path_depth=3
)
LOWER_LIMITS: Final = {"max_policy_rules": 2, "max_properties": 1, "max_relationships": 1}
KINDS: Final = (
    *["update_twin"] * 20,
    *["record"] * 8,
    *["relate"] * 6,
    *["put_access_rule"] * 12,
    *["create_twin"] * 3,
    *["send_command", "answer_command"] * 6,
    *["unrelate", "transfer_twin", "put_sign_off", "admit_identity"] * 2,
    *("retire_twin", "delete_access_rule", "delete_sign_off", "revoke_identity", "rotate_key"),
    "raise_event",
)
MEMBERS: Final = ("utility", "maker")
ROLES: Final = {"op": Role.OPERATOR, "dev": Role.DEVICE, "aud": Role.AUDITOR}
PATHS: Final = ("a", "a/b", "a/b/c", "d", "e", "f")
ODD_PATHS: Final = ("a/b/c/d", "", "a//b", "é")
POLICY_PATHS: Final = {
    "": (1, 2, 3, 4, 5, 6),
    "reported": (1, 2, 5),
    "reported/a": (1, 2, 5),
    "reported/a/b": (1, 2, 5),
    "desired/d": (2, 5),
    "telemetry": (1, 2, 5),
    "telemetry/a": (2, 5),
    "command": (1, 2, 5, 6),
    "command/a": (2, 6),
    "relationship": (3, 5),
    "relationship/feeds": (1, 3, 5),
    "relationship/feeds/t1": (3, 5),
    f"relationship/{'r' * 64}/{'t' * 128}": (3, 5),
}
"""With the permissions that there can be."""
ODD_POLICY_PATHS: Final = ("x", "reported/a/b/c/d", "relationship/feeds/t1/x", "/")
VALUES: Final[tuple[Any, ...]] = (
    *(None, True, 0, 1, 7, -3, 2**63 - 1, 1.5, -0.0, 1e308, "", "é", b"\xff", [], [[]]),
    {"a": 1, "b": [2]},
)
ODD_VALUES: Final[tuple[Any, ...]] = ([[[]]], {"": 1}, {"a": [[]]})
AMOUNTS: Final[tuple[Any, ...]] = (1, 1, 2**63 - 1, 0.5, -0.0, 2**53, 1e308, "text")
COLUMNS: Final[dict[str, tuple[Any, ...]]] = {
    "doubles": (0.0, -0.0, 0.1, 7.0, -1e280, 1e16),
    "ints": (0, 7, -3, 2**53 + 1, 2**63 - 1),
    "values": (*map(to_wire, (None, True, "on", "x" * 1019)), to_wire([1])),
}
ODD_SAMPLES: Final[dict[str, tuple[Any, ...]]] = {
    "doubles": (1.1e280, float("inf"), float("nan")),
    "ints": (-(2**63),),
    "values": (to_wire(1), to_wire(1.5), to_wire([[[]]]), to_wire("x" * 1020)),
}


def populated(chain: Chain) -> Chain:
    """Gives both members an identity of each role and two twins."""
    for number, member in enumerate(MEMBERS):
        people = {f"{member}/{name}": role for name, role in ROLES.items()}
        admits = [admit(name, signer(name).key.public_key, role) for name, role in people.items()]
        for operation in (*admits, create(f"t{number}"), create(f"t{number + 2}")):
            assert chain.submit(operation, by=[signer(f"{member}/admin")]).committed
    return chain


def lower_limits(chain: Chain) -> None:
    """Has both members agree on limits that some twins exceed."""
    rows = [governance_pb2.RuleValue(name=key, value=n) for key, n in LOWER_LIMITS.items()]
    change = governance_pb2.ChangeRules(limits=rows)
    propose = governance_pb2.Propose(ground=ground(chain), change_rules=change)
    assert chain.submit(Operation(propose=propose)).committed
    assert chain.submit(voting(chain, 1, approve=True), by=[MAKER]).committed


class TwinTraffic(Hostile):
    """Makes blocks for a populated chain from one seed."""

    kinds: tuple[str, ...] = KINDS

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._sent: list[bytes] = []

    def block(self, chain: Chain, transactions: int) -> bytes:
        """The payload of the next block; some of its transactions were sent before."""
        self._sent += (made := [self.transaction(chain) for _ in range(transactions)])
        again = [self._one_of(self._sent) for _ in range(transactions // 8)]
        later = self._one_of((0, 1, 1, 2)) * SECOND_US
        return chain.payload(*made, *again, time_us=chain.now_us + later)

    def transaction(self, chain: Chain) -> bytes:
        kinds = [self._one_of(self.kinds) for _ in range(self._one_of((1, 1, 1, 2, 3)))]
        operations = [Operation(**{kind: getattr(self, kind)(chain)}) for kind in kinds]
        people = [who for who in identities(chain.state) if not who.revoked or self._is_odd()]
        authors = self._random.sample(people, self._one_of((1, 1, 2)))
        if self._random.random() < 0.6:
            authors += [who for who in people if who.role is Role.ADMIN and who not in authors]
        if "answer_command" in kinds:
            authors += [who for who in people if who.role is Role.DEVICE and who not in authors]
        self._random.shuffle(authors)
        by = [self.signer(who) for who in authors]
        return chain.sign(*operations, by=by, expires_in_us=self._one_of((3, 3, 5)) * SECOND_US)

    def _is_odd(self) -> bool:
        return self._random.random() < 0.03

    # The fields of each operation.

    def create_twin(self, _chain: Chain) -> Fields:
        changes = self._changes("set")[self._one_of((0, 1)) :]
        return {"twin_id": f"t{self._random.randrange(20)}", "model": "m", "changes": changes}

    def update_twin(self, chain: Chain) -> Fields:
        return self._of_twin(chain) | {
            "changes": self._changes("set", "set", "increment", "delete")
        }

    def relate(self, chain: Chain) -> Fields:
        fields = self._of_twin(chain) | {"target_id": self._twin_id()}
        return fields | {"source_id": fields.pop("twin_id"), "name": self._one_of(("feeds", "in"))}

    unrelate = relate

    def record(self, chain: Chain) -> Fields:
        batches = [self._batch(chain) for _ in range(self._mostly(self._one_of((1, 2, 3)), (0,)))]
        return self._of_twin(chain) | {"batches": batches}

    def retire_twin(self, chain: Chain) -> Fields:
        return self._of_twin(chain) | {"successor_id": self._one_of(("", self._twin_id()))}

    def transfer_twin(self, chain: Chain) -> Fields:
        return self._of_twin(chain) | {"new_owner": self._one_of((*MEMBERS, "nobody"))}

    def send_command(self, chain: Chain) -> Fields:
        ahead_us = self._mostly(self._one_of((1, 2, 9)) * SECOND_US, (0, DAY_US, DAY_US + 1))
        return self._of_command("value") | {
            "deadline_us": chain.now_us + ahead_us,
            "device": self._one_of(("", "", "utility/dev", self._person())),
        }

    def raise_event(self, _chain: Chain) -> Fields:
        return self._of_command("value")

    def answer_command(self, chain: Chain) -> Fields:
        fields = self._of_command(self._one_of(("result", "error")))
        listed = load_list(chain.state, fields["twin_id"])
        if listed and not self._is_odd():
            request = self._one_of(listed[-3:])
            fields |= {"name": request.name, "number": request.number}
        return fields

    def put_access_rule(self, chain: Chain) -> Fields:
        rule = {"subject": self._subject(), "effect": self._one_of((1, 2))}
        return self._of_twin(chain) | {"rule": rule | self._guarded(chain)}

    def delete_access_rule(self, chain: Chain) -> Fields:
        fields = self.delete_sign_off(chain)
        return fields | {"subject": self._subject(), "effect": self._one_of((1, 2))}

    def put_sign_off(self, chain: Chain) -> Fields:
        subjects = dict.fromkeys(self._subject() for _ in range(self._one_of((1, 2, 2, 3))))
        parties = [each for each in subjects if "everyone" not in each or self._is_odd()]
        sign_off = self._guarded(chain) | {"parties": parties}
        if not self._is_odd():
            sign_off["permissions"] = [each for each in sign_off["permissions"] if each > 1] or [5]
        required = self._one_of((1, 1, len(parties), 2 if self._is_odd() else 1))
        return self._of_twin(chain) | {"sign_off": sign_off | {"required": required}}

    def delete_sign_off(self, chain: Chain) -> Fields:
        return self._of_twin(chain) | {"path": self._policy_path()}

    def admit_identity(self, chain: Chain) -> Fields:
        return {
            **self.rotate_key(chain),
            "role": self._one_of((2, 3, 4)),
            "valid_from_us": self._one_of((0, 0, chain.now_us + 3 * SECOND_US)),
            "valid_until_us": self._one_of((0, 0, chain.now_us + 5 * SECOND_US)),
        }

    def revoke_identity(self, _chain: Chain) -> Fields:
        return {"identity": self._person() if self._random.random() < 0.3 else "maker/newer"}

    def rotate_key(self, _chain: Chain) -> Fields:
        name = self._person()
        key = self._key(f"{name}{self._random.randrange(3)}")
        return {"identity": name, "public_key": key.public_key}

    # Parts of them.

    def _twin_id(self) -> str:
        return self._mostly(f"t{self._random.randrange(4)}", ("t4", "t5"))

    def _of_twin(self, chain: Chain) -> Fields:
        """What most operations on a twin have."""
        fields: Fields = {"twin_id": self._twin_id()}
        if self._random.random() < 0.1:
            fields["expected_version"] = self._random.randrange(6)
        if self._random.random() < 0.3:
            fields["observed_at_us"] = self._one_of((0, chain.now_us, -(2**63)))
        return fields

    def _of_command(self, field: str) -> Fields:
        """The part common to requests, answers and events."""
        fields: Fields = {"twin_id": self._twin_id(), "name": self._mostly("a", ODD_PATHS + PATHS)}
        value = self._mostly(self._one_of(VALUES), (*ODD_VALUES, "x" * 8_187, "x" * 8_188))
        if self._random.random() < 0.7:
            fields[field] = self._mostly("no", ("",)) if field == "error" else to_wire(value)
        return fields

    def _changes(self, *hows: str) -> list[Fields]:
        return [self._change(self._one_of(hows)) for _ in range(self._one_of((1, 1, 2, 3)))]

    def _change(self, how: str) -> Fields:
        content = {
            "set": to_wire(self._one_of(ODD_VALUES if self._is_odd() else VALUES)),
            "increment": to_wire(self._one_of(AMOUNTS)),
            "delete": True,
        }
        path = self._one_of(ODD_PATHS if self._is_odd() else PATHS)
        return {"path": path, "section": self._one_of((0, 1, 2)), how: content[how]}

    def _batch(self, chain: Chain) -> Fields:
        column, size = self._one_of(tuple(COLUMNS)), self._one_of((1, 2, 3))
        lead_us = self._one_of((0, 0, 0, 599, -3_600, -86_400, -40 * 86_400)) * SECOND_US
        start = self._mostly(chain.now_us + lead_us, (-1, 0, chain.now_us + 601 * SECOND_US))
        steps = self._mostly((0, 1, 1), ((1, 0, 2), (0, 3_600 * SECOND_US, 3_600 * SECOND_US)))
        return {
            "series": self._one_of(ODD_PATHS if self._is_odd() else PATHS),
            "times_us": [start + step for step in steps[: self._mostly(size, (0, 3))]],
            column: [
                self._mostly(self._one_of(COLUMNS[column]), ODD_SAMPLES[column])
                for _ in range(size)
            ],
        }

    def _person(self) -> str:
        return f"{self._one_of(MEMBERS)}/{self._one_of((*ROLES, 'new', 'newer'))}"

    def _subject(self) -> str:
        role = self._one_of(("", "", "", "", ":admin", ":operator", ":device", ":auditor"))
        member = f"member:{self._one_of(MEMBERS)}{role}"
        subject = self._one_of((f"everyone{role}", member, f"identity:{self._person()}"))
        return self._mostly(subject, (f"identity:{'m' * 64}/{'n' * 64}",))

    def _policy_path(self) -> str:
        usual = self._one_of(("", "reported", self._one_of(tuple(POLICY_PATHS))))
        return self._mostly(usual, ODD_POLICY_PATHS)

    def _guarded(self, chain: Chain) -> Fields:
        """What rules and sign-offs have."""
        path = self._policy_path()
        possible = tuple(range(8)) if self._is_odd() else POLICY_PATHS.get(path, (1,))
        number = min(len(possible), self._one_of((1, 2, 5)))
        fields: Fields = {"path": path, "permissions": self._random.sample(possible, number)}
        if self._random.random() < 0.2:
            fields["expires_at_us"] = chain.now_us + self._one_of((-1, 0, 1, 3)) * SECOND_US
        return fields


LINE: Final = [[0, 0], [1, 0.5], [2, 2], [0.0, 0]]
SAMPLES: Final[dict[str, tuple[Any, ...]]] = {
    "boolean": (True,),
    "string": ("", 'é "%\n'),
    "long": (2**63 - 1,),
    "integer": (7, -(2**31), 2**31),
    "double": (5, 1e308, 2**53 + 1),
    "float": (5, -3.4028235e38, 3.5e38),
    "date": ("2024-02-29", "0000-02-29", "1900-02-29", "2026-04-31"),
    "time": ("23:59:60.5", "08:30:00-01:00", "24:00:00"),
    "dateTime": (Timestamp(-1), "2026-11-22t08:30:00z", "2026-11-22T08:30:00"),
    "duration": ("-P1Y2W", "PT0.5H", "P0.5DT1H", "P1DT", "P"),
    "point": ({"type": "Point", "coordinates": [1, 2], "bbox": [0, 0, 2, 2]},),
    "multiPoint": ({"type": "MultiPoint", "coordinates": []},),
    "lineString": tuple({"type": "LineString", "coordinates": LINE[:n]} for n in (1, 2)),
    "multiLineString": ({"type": "MultiLineString", "coordinates": [LINE]},),
    "polygon": tuple({"type": "Polygon", "coordinates": [x]} for x in (LINE, [[9, 9], *LINE])),
    "multiPolygon": ({"type": "MultiPolygon", "coordinates": [[LINE], []]},),
}
"""Values that fit each standard schema, and some that nearly do."""


class ModelTraffic(TwinTraffic):
    """Makes transactions that register models, some ill-formed, and write to their twins."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._schemas = {name: self._schema(2) for name in "abcdefghijkl"}
        """A name has one schema in all models, with values for it."""

    def transaction(self, chain: Chain) -> bytes:
        others = ("register_model", "create_twin", "relate", "record", "send_command")
        kind = self._one_of((*others, "answer_command", *["update_twin"] * 4))
        kind = self._mostly(kind, ("relate", "unrelate")) if self._ids(chain) else "register_model"
        by = signer(self._mostly("utility/op", ("utility/dev", "maker/admin")))
        by = signer("utility/dev") if kind == "answer_command" else by
        return chain.sign(Operation(**{kind: getattr(self, kind)(chain)}), by=[by])

    def register_model(self, chain: Chain) -> Fields:
        others = [self._model_id(chain) for _ in range(self._one_of((0, 0, 1, 2)))]
        contents = [self._content(name) for name in self._random.sample(list(self._schemas), 3)]
        if self._random.random() < 0.4:
            contents.append(build.component(self._one_of("pq"), self._model_id(chain)))
        if self._random.random() < 0.6:
            target = self._one_of(("", self._new_id(), self._model_id(chain)))
            contents.append(build.relationship(self._one_of("rs"), target, self._one_of((0, 1))))
        version = self._mostly(3, (2, 2, 4))
        model = build.model(self._new_id(), *contents, extends=others, dtdl_version=version)
        if self._random.random() < 0.2:
            self._spoil(model)
        return {"model": model}

    def create_twin(self, chain: Chain) -> Fields:
        return {"twin_id": f"m{self._random.randrange(40)}", "model": self._model_id(chain)}

    def update_twin(self, chain: Chain) -> Fields:
        twin_id, path = self._twin_with(chain, "".join(self._schemas))
        value, how = self._one_of(self._schemas[path[-1]][1]), self._mostly("set", ("increment",))
        while isinstance(value, dict) and value and self._random.random() < 0.4:
            key = self._one_of(list(value))
            path, value = f"{path}/{key}", value[key]
        content = to_wire(self._mostly(value, VALUES))
        change = {"path": path, "section": self._one_of((1, 1, 2)), how: content}
        return {"twin_id": twin_id, "changes": [change]}

    def record(self, chain: Chain) -> Fields:
        twin_id, path = self._twin_with(chain, "kl")
        samples = batch(path, [chain.now_us], [self._value_for(path)])
        return {"twin_id": twin_id, "batches": [samples]}

    def relate(self, chain: Chain) -> Fields:
        (source_id, path), (target_id, _) = (
            self._twin_with(chain, "rs"),
            self._twin_with(chain, "r"),
        )
        return {"source_id": source_id, "name": path.replace("/", "."), "target_id": target_id}

    unrelate = relate

    def send_command(self, chain: Chain) -> Fields:
        twin_id, path = self._twin_with(chain, "ij")
        fields = {"twin_id": twin_id, "name": path, "deadline_us": chain.now_us + 9 * SECOND_US}
        return fields | {"value": to_wire(self._value_for(path))}

    def answer_command(self, chain: Chain) -> Fields:
        sent = [
            (twin.twin_id, each.name, each.number)
            for twin in twins(chain.state, "m")
            for each in load_list(chain.state, twin.twin_id)
        ]
        twin_id, path, number = self._one_of(sent or [(TwinId("t0"), "i", 2)])
        fields = {"twin_id": twin_id, "name": path, "number": number}
        return fields | {"result": to_wire(self._value_for(path))}

    def _value_for(self, path: str) -> Any:
        return self._mostly(self._one_of(self._schemas[path[-1]][1]), VALUES)

    def _ids(self, chain: Chain) -> list[str]:
        return [key.decode().removeprefix("model/") for key, _ in chain.state.scan(b"model/")]

    def _new_id(self) -> str:
        version = self._mostly(self._one_of((";1", ";2.1", "")), (";0", "_"))
        return f"dtmi:utility:M{self._random.randrange(12)}{version}"

    def _model_id(self, chain: Chain) -> str:
        return self._mostly(self._one_of(self._ids(chain) or [self._new_id()]), (self._new_id(),))

    def _twin_with(self, chain: Chain, names: str) -> tuple[str, str]:
        """A twin, and a path that ends in one of some names, mostly a path of its model."""
        twin = self._one_of(list(twins(chain.state, "m")) or list(twins(chain.state)))
        model = model_of(chain.state, twin)
        keys = [line.split(" ")[0] for line in lines_of(model.table)] if model else []
        paths = [key for key in keys if key[0].isalpha() and key[-1] in names]
        return twin.twin_id, self._mostly(self._one_of(paths or names), names)

    def _content(self, name: str) -> build.Content:
        schema, _ = self._schemas[name]
        usual = build.prop(name, schema, writable=self._one_of((True, False)))
        usual = build.telemetry(name, schema) if name in "kl" else usual
        usual = build.command(name, schema, schema) if name in "ij" else usual
        return self._mostly(usual, (build.telemetry(name, schema), build.command(name, schema)))

    def _schema(self, depth: int) -> tuple[build.Schema, tuple[Any, ...]]:
        if depth == 0 or self._random.random() < 0.5:
            term = self._one_of(list(SAMPLES))
            return term, SAMPLES[term]
        inner, values = self._schema(depth - 1)
        choices: list[tuple[build.Schema, tuple[Any, ...]]] = [
            (build.array(inner), ([], *[[each] for each in values])),
            (build.map_of(inner), tuple({"k": each} for each in values)),
            (build.obj(x=inner, y="long"), ({"z": 1}, *[{"x": each} for each in values])),
            (build.enum(1, -7), (1, -7, 1.0, True, "1")),
            (build.enum("", 'é "%\n'), ("", 'é "%\n', "é")),
        ]
        return self._one_of(choices)

    def _spoil(self, model: model_pb2.Model) -> None:
        """Adds what no parser would."""
        text = {"language": "en", "text": "é"}
        quantity = {"schema": {"complex": self._random.randrange(4)}, "unit": "any"}
        values = [{"name": name, "value": to_wire(self._one_of((1, 2, "a")))} for name in "xy"]
        additions: tuple[Fields, ...] = (
            {"labels": {"description": [text] * self._one_of((1, 2))}},
            {"contents": [{"name": self._one_of(("a", "z", "z_", "")), "telemetry": quantity}]},
            {"contents": [{"name": "z", self._one_of(("command", "property", "labels")): {}}]},
            {"contents": [{"name": "z", "relationship": {"properties": [{"name": "x"}]}}]},
            {"schemas": [self._one_of(({}, {"map": quantity}, {"enum": {"values": values}}))]},
            {"extends": [model.id]},
        )
        model.MergeFrom(model_pb2.Model(**self._one_of(additions)))


VERSIONS: Final = (
    build.model("dtmi:utility:Base;1"),
    *[
        build.model(
            f"dtmi:utility:T;{version}",
            build.prop("a", build.map_of(number), writable=True),
            *[build.prop(name, number, writable=version < 3) for name in "def"],
            build.relationship("feeds", most=version),
            build.relationship("in", "dtmi:utility:T;1"),
            extends=["dtmi:utility:Base;1"] * (version == 3),
        )
        for version, number in ((1, "long"), (2, "double"), (3, "double"))
    ],
)
"""The models that `MigrationTraffic` needs."""


class MigrationTraffic(TwinTraffic):
    """Makes transactions that move twins between models, among those that change their policies."""

    kinds = (*KINDS, *["migrate_twin"] * 20, *["put_sign_off"] * 2)

    def migrate_twin(self, chain: Chain) -> Fields:
        fields = self._of_twin(chain)
        twin_id, changes, kept = TwinId(fields["twin_id"]), list[Fields](), set[str]()
        for each in properties(chain.state, twin_id):
            if self._random.random() < (0.1 if type(each.value) in (int, float) else 0.8):
                section = 1 + (each.section == "desired")
                changes.append({"path": each.path, "section": section, "delete": True})
            else:
                kept.add(f"{each.section}/{each.path}")
        if self._random.random() < 0.4:
            changes.append({"path": "d", self._mostly("set", ("increment",)): to_wire(3)})
            kept.add("reported/d")
        links = [f"{each.name}/{each.target_id}" for each in relationships(chain.state, twin_id)]
        return fields | {
            "model": self._mostly(self._one_of(VERSIONS[1:]).id, ("m", "dtmi:utility:T;9")),
            "changes": changes,
            "properties": self._mostly(sorted(kept), ([], ["reported/f"], ["d"], sorted(kept) * 2)),
            "relationships": self._mostly(links, ([], ["in/t0"], ["in"], links * 2)),
            "value_bytes": self._mostly(9 * len(kept), (0, 1_000, 2**32 - 1)),
        }

    def _change(self, how: str) -> Fields:
        """Mostly small ints, which fit every version."""
        usual = {"path": self._one_of(("a/b", "d", "e", "f")), "set": to_wire(7)}
        return usual if self._random.random() < 0.6 else super()._change(how)


class ContentTraffic(TwinTraffic):
    """Makes transactions that put, share and erase content, among plain changes and policies."""

    kinds = (
        *["put_content", "share_content"] * 12,
        *["erase_content", "update_twin", "put_access_rule"] * 4,
        *("put_sign_off", "transfer_twin", "revoke_identity"),
    )

    def put_content(self, chain: Chain) -> Fields:
        fields, content = self._of_content(chain)
        readers = content.readers if content and content.readers else self._readers(1, 3, 5)
        return fields | {
            "commitment": self._mostly(self._random.randbytes(32), (bytes(32), bytes(32), b"x")),
            "readers": self._mostly(readers, ((), ("member:maker",), readers[::-1])),
            "erased_through": self._mostly(
                content.erased_through if content else 0, (0, 2**64 - 1)
            ),
        }

    def share_content(self, chain: Chain) -> Fields:
        fields, content = self._of_content(chain)
        present = content.readers if content else ()
        remove = [each for each in present if self._random.random() < 0.3]
        return fields | {
            "add": self._readers(0, 1),
            "remove": self._mostly(remove, (["member:x"],)),
        }

    def erase_content(self, chain: Chain) -> Fields:
        return self._of_content(chain)[0]

    def _of_content(self, chain: Chain) -> tuple[Fields, Content | None]:
        usual = self._one_of(("reported/a", "reported/a/b", "desired/d", "file/a", "file/a"))
        path = self._mostly(usual, ("file", "file/a/b", "file/b/c/d/e", "telemetry/a", "file/é"))
        fields = self._of_twin(chain) | {"path": path}
        return fields, find_content(chain.state, fields["twin_id"], path)

    def _readers(self, *counts: int) -> tuple[str, ...]:
        usual = [f"member:{name}{role}" for name in MEMBERS for role in ("", "", ":admin")]
        usual += ["identity:maker/op", "identity:utility/dev"]
        odd = ("everyone", "member:nobody", "identity:maker/nobody", "maker")
        readers = [self._mostly(self._one_of(usual), odd) for _ in range(self._one_of(counts))]
        return tuple(sorted(set(readers)))

    def _twin_id(self) -> str:
        return self._mostly(self._one_of(("t0", "t1")), ("t4",))


MIXED_LIMITS: Final = replace(LIMITS, max_value_depth=8)


def mixed_blocks(chain: Chain, seed: int, rounds: int) -> Iterator[bytes]:
    """Yields payloads with every operation on twins and models, and a grant of a namespace.

    The chain is `populated`, and must keep each block before the next is made.
    """
    grant = governance_pb2.GrantNamespaces(namespaces=["dtmi:utility:M0"], member="maker")
    propose = Operation(
        propose=governance_pb2.Propose(ground=ground(chain), grant_namespaces=grant)
    )
    yield chain.payload(chain.sign(propose), chain.sign(*map(register_model, VERSIONS)))
    yield chain.payload(chain.sign(voting(chain, 1, approve=True), by=[MAKER]))
    yield chain.payload(chain.sign(*_life_of_a_twin(chain), by=[UTILITY, signer("utility/dev")]))
    migrations, models = MigrationTraffic(seed), ModelTraffic(seed)
    for _ in range(rounds):
        yield migrations.block(chain, 5)
        yield chain.payload(*[models.transaction(chain) for _ in range(5)])


def _life_of_a_twin(chain: Chain) -> Iterator[Operation]:
    """The operations of every seed. The sum of the samples depends on how they are added."""
    yield create("s", set_("a/b", 1))
    yield record("s", batch("x", [chain.now_us] * 10, [0.1] * 10))
    yield send_command("s", "go", 1, deadline=chain.now_us + 1)
    yield answer_command("s", "go", 3, "gone")
    yield relate("s", "in", "s")
    listed: Fields = {"properties": ["reported/a/b"], "relationships": ["in/s"], "value_bytes": 9}
    yield migrate("s", VERSIONS[2].id, **listed)
    yield from (relate("s", "feeds", "s"), unrelate("s", "feeds", "s"))
    for path in ("file/a/b", "file/a/c"):
        yield put_content("s", path, bytes(32), ["member:utility"])
        yield share_content("s", path, add=["member:maker"])
    yield erase_content("s", "file/a/b")
