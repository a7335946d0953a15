"""The part of `story` for a release that begins with protocol 2: something of each new kind."""

import json
from pathlib import Path

from tests.integration.releases.story import AGES, MARCH
from tests.support.releases.programs import Program

_BOX = "dtmi:utility:Box;1"
_MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": _BOX,
    "@type": "Interface",
    "contents": [
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Property", "name": "recalled", "schema": "boolean"},
        {"@type": "Relationship", "name": "includes"},
    ],
}
_RULES = {
    "cold": """follows the twin ends only with utility
        when temperature > 8 for 10m then raise excursion(temperature)""",
    "quiet": "when silent(temperature) for 30d then raise quiet",
    "recall": "when has(reported.recalled) then set defective = true on each includes",
}
_TRIP = """2026-03-01T08:00Z,5.0
2026-03-01T08:05Z,95.0
2026-03-01T08:20Z,9.0
2026-03-01T08:25Z,4.5
"""
"""Its excursion is over, so no trigger falls due while the test runs."""

NODE_QUESTIONS = [
    "approval list --all",
    # An open approval is shown with a simulation, which differs each time.
    *(f"approval show {number} --full" for number in range(1, 9) if number % 4),
    f"access list --model {_BOX}",
    "rule show utility/cold",
    *(
        line
        for age in AGES
        for line in (
            *(
                f"twin {verb} {age}-{twin}"
                for verb in ("get", "history")
                for twin in ("box", "lot")
            ),
            f"twin totals {age}-box temperature {MARCH}",
            f"twin corrections {age}-box temperature",
            f"rule list --twin {age}-box",
            f"rule show utility/quiet --twin {age}-lot",
            f"access list {age}-lot",
        )
    ),
]
REST_QUESTIONS = [
    f"/api/v1/{path}"
    for path in (
        *("alarms", "alarms?closed=true", "alarm-groups", "corrections", "firings?corrected=true"),
        *("approvals", "approvals/1", "approvals/4", "members/utility/fleet-rules"),
        *(
            f"twins/{age}-box{part}"
            for age in AGES
            for part in ("", "/history", "/rules", "/samples/telemetry/temperature")
        ),
    )
]


def _adopt_rules(user: Program, folder: Path) -> None:
    (folder / "box.json").write_text(json.dumps(_MODEL))
    (folder / "trip.csv").write_text(_TRIP)
    user.run(f"""
        model add box.json
        identity add maintenance/lead --role delegate --as maintenance/admin
        access grant --model {_BOX} member:maintenance write --path telemetry
    """)
    for name, text in _RULES.items():
        (folder / f"{name}.rule").write_text(f'rule {name} for model "{_BOX}" and subtypes {text}')
        user.run(f"rule add {name}.rule --accept")


def make_twins(user: Program, folder: Path, age: str) -> None:
    """Uses all that protocol 2 adds, on twins whose ids begin with an age."""
    if age == AGES[0]:
        _adopt_rules(user, folder)
    box, lot, first = f"{age}-box", f"{age}-lot", 1 + 4 * AGES.index(age)
    user.run(f"""
        twin create {box} --model {_BOX}
        twin record {box} temperature --csv trip.csv
        twin correct {box} temperature 2026-03-01T08:05Z 9.5 --reason 'decimal slip'
        alarm close {box} excursion --reason 'goods checked'
        twin create {lot} --model {_BOX}
        twin record {lot} temperature --csv trip.csv
        twin create {age}-part
        twin relate {lot} includes {age}-part
        twin set {lot} recalled=true --observed-at 2026-03-01T10:00Z --unless-late
        twin relate {age}-part beside {lot} metres=3
        access transfer {box} maintenance --ask --reason delivery
        approval approve {first} --as maintenance/lead
        twin create {age}-offered
        access transfer {age}-offered maintenance --ask --reason 'first offer'
        approval decline {first + 1} --reason 'too dear' --as maintenance/lead
        access transfer {age}-offered maintenance --ask --reason 'second offer'
        approval withdraw {first + 2} --reason mistaken
        access transfer {age}-offered maintenance --ask --reason 'last offer'
    """)
