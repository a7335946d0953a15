"""What a consortium does with a release: something of every kind, and the questions about it.

The twins' part happens twice. The first time is hours ago, in blocks that the nodes then prune.
"""

import json
from pathlib import Path

from tests.support.releases.programs import Program

AGES = ("old", "new")
SECRET = "a price that only two may know"
LOGINS = {"ana": "utility/admin", "ben": "maintenance/inspector"}
PASSWORD = "correct horse battery"
FILE = bytes(range(256)) * 5000
"""More than one chunk."""

MARCH = "--from 2026-03-01T00:00Z --to 2026-03-04T00:00Z"
_READINGS = """2026-03-01T08:00Z,73.9
2026-03-01T08:05Z,39.2
2026-03-02T09:00Z,0.30000000000000004
2026-03-03T08:00Z,75.5
"""
_RULES = {
    "service": """for model "dtmi:utility:Pump;2" when temperature < 40 at most once in 1d
        then create "WorkOrder" related by concerns with reading = temperature""",
    "safe": 'for model "dtmi:utility:Pump;2" require flow <= 120',
    "unused": 'for model "Gate" when reported.position < 0 then raise jammed(reported.position)',
}


def _write_files(folder: Path) -> None:
    contents = [
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Property", "name": "flow", "schema": "double", "writable": True},
        {"@type": "Relationship", "name": "feeds"},
    ]
    for version in (1, 2):
        identity = {"@id": f"dtmi:utility:Pump;{version}", "@type": "Interface"}
        model = {"@context": "dtmi:dtdl:context;3", **identity, "contents": contents}
        (folder / f"pump-{version}.json").write_text(json.dumps(model))
    for name, text in _RULES.items():
        (folder / f"{name}.rule").write_text(f"rule {name} {text}\n")
    (folder / "readings.csv").write_text(_READINGS)
    (folder / "manual.bin").write_bytes(FILE)


def found_consortium(user: Program, folder: Path, nodes_by: Program | None = None) -> None:
    """Starts two nodes, and makes identities, proposals, models and rules."""
    _write_files(folder)
    (nodes_by or user).run("devnet up --nodes 2 --dir D --detach --no-mirror")
    user.run("""
        identity add maintenance/inspector --role device --as maintenance/admin
        identity add utility/gateway --role device --valid-until 2099-01-01T00:00Z --sealed
        identity add utility/former --role auditor
        identity rotate utility/former --out former.key
        identity revoke utility/former
        consortium propose grant-namespace dtmi:com:example utility
        consortium vote 1 --approve --as maintenance/admin
        consortium propose rules max_authors=9
        consortium vote 2 --reject --as maintenance/admin
        consortium propose rules max_authors=10
        consortium withdraw 3
        consortium join init plant --member plant --node plant-1 --peer-address 127.0.0.1:2 --client-address 127.0.0.1:3
        consortium propose admit plant/join.json
        consortium vote 4 --approve --as maintenance/admin
        consortium propose remove plant
        consortium vote 5 --approve --as maintenance/admin
        consortium propose rules max_authors=11
    """)  # noqa: E501
    (nodes_by or user).run(
        "node rotate-key --config D/nodes/maintenance-1/node.toml --witness --log"
    )
    user.run("""
        model add pump-1.json pump-2.json
        rule add service.rule --accept
        rule add safe.rule --accept
        rule add unused.rule --accept
        rule disable unused
    """)


def make_twins(user: Program, age: str) -> None:
    """Applies every operation on twins, to twins whose ids begin with an age."""
    pump, tank, both = f"{age}-pump", f"{age}-tank", "--also-sign D/keys/maintenance.admin.key"
    values = """text=Zoë big=9223372036854775807 tiny=5e-324 on=true 'map={"a": [1, null]}'"""
    user.run(f"""
        twin create {pump} --model dtmi:utility:Pump;1 flow=12.5
        twin migrate {pump} dtmi:utility:Pump;2
        twin set {pump} --desired flow=15 --observed-at 2026-03-01T07:00Z
        ! twin set {pump} flow=150
        twin record {pump} temperature --csv readings.csv --one-by-one
        twin create {tank} {values} starts=1 gone=1
        twin set {tank} --increment starts=2 --delete gone
        twin create {age}-valve
        twin relate {pump} feeds {tank}
        twin relate {tank} feeds {age}-valve
        twin unrelate {tank} feeds {age}-valve
        twin retire {age}-valve --successor {tank}
        twin command {tank} drain 3 --within 1h
        twin command {tank} fill --within 1h
        twin answer {tank} fill 6 --error jammed --as utility/gateway
        twin set {tank} 'price={SECRET}' --for member:maintenance
        twin set {tank} pulse=72 --for member:utility
        twin share {tank} pulse member:maintenance
        twin erase {tank} pulse --yes
        twin attach {tank} manual.bin --for member:maintenance
        access grant {tank} identity:maintenance/inspector read --path reported/text
        access grant {tank} member:maintenance write
        access drop {tank} member:maintenance
        access sign-off {tank} 2 member:utility member:maintenance --for transfer
        access sign-off {tank} 2 member:utility member:maintenance --for write --path desired
        access lift {tank} --path desired {both}
        twin create {age}-sold
        access transfer {age}-sold maintenance {both}
    """)
    user.call("write_from_python", pump)


def make_proofs(user: Program, age: str) -> None:
    """Writes a proof of each kind into files whose names begin with an age."""
    pump = f"{age.replace('later', 'new')}-pump"
    user.run(f"""
        twin prove {pump} --out {age}-twin.proof
        twin prove {pump} --property flow --out {age}-property.proof
        twin prove {pump} --history --out {age}-history.proof
        twin prove {pump} --trace --out {age}-trace.proof
        twin prove nothing --absent --out {age}-absent.proof
        twin totals {pump} temperature {MARCH} --hourly --proof {age}-totals.proof
        model prove dtmi:utility:Pump;1 --out {age}-model.proof
    """)
    line = json.dumps({"operation": "create", "twin": f"{age}-receipt"})
    user.run(f"tx submit - --receipt {age}-receipt.proof", line)


def node_questions(height: int) -> list[str]:
    """Returns the commands that ask the nodes; `height` is that of a block that they still have."""
    questions = [
        "twin list",
        "model list",
        "model show dtmi:utility:Pump;2",
        "rule list",
        "rule show utility/service",
        "identity list",
        "consortium show",
        "consortium proposals",
        "block get 3",
        f"block get {height}",
        f"twin get new-pump --at {height}",
        "twin get counter --as utility/gateway",
    ]
    for age in AGES:
        questions += [
            *(f"twin {verb} {age}-pump" for verb in ("get", "history", "trace")),
            *(f"twin {verb} {age}-tank" for verb in ("get", "history", "files")),
            *(f"twin get {age}-{twin}" for twin in ("valve", "sold", "pump.forecast")),
            f"twin samples {age}-pump temperature",
            f"twin totals {age}-pump temperature {MARCH}",
            f"twin get {age}-tank --as maintenance/admin --node maintenance-1",
            f"twin get {age}-tank --as maintenance/inspector",
            f"access list {age}-tank",
        ]
    return questions


def rest_questions(height: int) -> list[str]:
    """Returns the addresses that ask a mirror."""
    paths = ["twins", "members", "identities", "models", "models-in-use", "rules", "firings"]
    paths += ["proposals", "proposals/1", "blocks/3", "blocks/3/transactions", f"blocks/{height}"]
    paths += [f"twins?at={height}", "ranking/telemetry/temperature"]
    for age in AGES:
        paths += [
            *(
                f"twins/{age}-{twin}{part}"
                for twin in ("pump", "tank")
                for part in ("", "/history")
            ),
            f"twins/{age}-pump/samples/telemetry/temperature",
            f"twins/{age}-pump/samples/telemetry/temperature?format=csv",
            f"twins/{age}-pump/predictors",
            f"twins/{age}-tank/contents/reported/price",
            f"twins/{age}-tank/files/manual.bin",
        ]
    return [f"/api/v1/{path}" for path in paths]
