"""Rules of the second edition: their names, types, warnings and explanations."""

from typing import Any

import pytest

from tests.support.twins import build
from twinledger.client.rule_text import (
    Checked,
    InvalidRule,
    check_rule,
    further_models,
    outline,
    parse_rule,
    require_protocol,
)
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.rules.printing import print_rule

PACK, NEWER, PIPE, PHOTO = (
    f"dtmi:maker:{each}" for each in ("Pack;1", "Pack;2", "Pipe;1", "Job;1")
)
MODELS = {
    PACK: build.model(
        PACK,
        build.relationship("feeds", PIPE),
        build.relationship("holds"),
        build.relationship("includes", PIPE),
        build.telemetry("temperature", "double"),
        build.telemetry("pressure", "double"),
        build.telemetry("position", build.obj(x="double", y="double")),
        build.prop("cycles", "integer"),
        build.prop("heat", "double"),
        build.prop("recalled", "boolean"),
        build.prop("state", "string"),
        build.prop("due", "dateTime"),
        build.prop("limits", build.obj(low="double")),
        build.command("stop"),
    ),
    PIPE: build.model(
        PIPE,
        build.telemetry("flow", "double"),
        build.prop("max_pressure", "double"),
        build.prop("defective", "boolean"),
    ),
    PHOTO: build.model(
        PHOTO, build.prop("before", build.obj(size="integer")), build.prop("n", "long")
    ),
}
for index in (0, 1):
    MODELS[PACK].contents[index].relationship.max_multiplicity = 1
MODELS[PACK].contents[3].telemetry.unit = "degreeCelsius"
MODELS[PIPE].contents[0].telemetry.unit = "litrePerSecond"
LATER = build.model(NEWER, build.telemetry("temperature", "double"), build.prop("state", "long"))
LATER.contents[0].telemetry.unit = "kelvin"
GUARDED = "!has(before.cycles) || cycles >= before.cycles"


def check(body: str, model: str = PACK, **options: Any) -> Checked:
    options = {"models": MODELS, "default_edition": 2} | options
    return check_rule(f'rule a for model "{model}"\n{body}', **options)


def assert_one(findings: Any, marked: str, words: str) -> None:
    assert [each.column for each in findings] == [marked.index("^") + 1], (marked, findings)
    assert words in findings[0].message, marked


def test_ordinary_rules_get_neither_an_error_nor_a_warning():
    for body in (
        f"and subtypes follows the twin ends only with maker require {GUARDED}",
        "follows the twin require !has(temperature) || (temperature > 2 && temperature <= 8)",
        'when temperature > 8 for 10m then create "Excursion" related by concerns',
        "when silent(temperature) for 1h then raise offline",
        "when recalled then set defective = true on each includes",
        'when state == "open" && now > timestamp(due) then raise overdue',
        "when cycles < before.cycles then raise reset(before.cycles)",
        "when position.x > position.y for 1m then raise away",
        "when pressure > related(feeds).max_pressure for 1s then send stop within 1m",
        "derive heat = temperature * pressure",
    ):
        checked = check(body, members=["maker"])
        assert (checked.problems, checked.warnings) == ((), ()), body


def test_previous_and_related_values_have_the_types_of_their_models():
    checked = check(
        "when before.temperature > related(feeds).flow then raise a(related(holds).reported.b)"
    )
    assert [each for each in checked.types if ">" not in each[0]] == [
        ("before.telemetry.temperature", "double in degreeCelsius"),
        ("related(feeds).telemetry.flow", "double in litrePerSecond"),
        ("related(holds).reported.b", "any"),
    ]


ERRORS = {
    "require cycles >= ^old.cycles": "for the previous value write before.cycles",
    "require cycles >= ^previous.cycles": "for the previous value write before.cycles",
    "edition 1 require cycles >= ^before.cycles": '"edition 2", which needs protocol 2,',
    "require cycles >= ^before.cycels": "did you mean cycles?",
    "require state ^== before.cycles": "never equal",
    "require state ^== related(feeds).flow": "never equal",
    "require ^related(feed).flow > 1": "did you mean feeds?",
    "when ^related(feeds).flaw > 1 for 1s then raise a": "write related(feeds).telemetry.flaw",
    "when ^related(holds).pressure > 1 then raise a": "write related(holds).telemetry.pressure",
    "ends only with ^maker when related(feeds).flow > 1 then raise a": '"protects alarms"',
    "ends only with ^maker when recalled then set defective = true on feeds": "protects nothing",
    "when silent(^temperatur) for 1h then raise a": "did you mean temperature?",
    "when recalled then set defective = ^recaled on each includes": "did you mean recalled?",
    "ends only with ^makr require true": "did you mean maker?",
    "ends only with maker, ^bank require true": "write one of maker, utility",
}
WARNINGS = {
    "require ^cycles >= before.cycles": "begin with !has(before.reported.cycles) ||",
    "when temperature > ^pressure for 1m then raise a": "only if one transaction records both",
    "^when temperature > 8 then raise a": "at most once in",
    "ends only with ^maker when temperature > heat for 1m then raise a": "readings, settings,",
}
PITFALLS = {
    "require ^!has(cycles) || cycles >= before.cycles": "whoever deletes reported.cycles",
    "require !has(before.cycles) || cycles ^> before.cycles": "as it is; write >=",
    "require !has(^related(feeds).flow) || related(feeds).flow > 1": "only when this twin changes",
    "when ^related(includes).defective then raise a": "the model allows several includes",
    "when ^related(feeds).reported.flaw > 1 for 1s then raise a": "did you mean flow?",
    "when recalled then ^set defective = true on includes": 'write "on each includes"',
    "when recalled then set ^defect = true on each includes": "did you mean defective?",
    "when recalled then set defective = ^1 on each includes": "does not fit",
    "when recalled then ^send stop on feeds within 1m": "is no command",
    "when silent(^limits) for 1h then raise a": "single fields",
    "follows the twin require 1 ^> 2": "never true",
    "ends only with maker require ^has(heat) && heat > 8 && 8 >= heat": "never true",
    "follows the twin require ^has(heat) && false": "never true",
}


def test_each_error_is_reported_once_where_it_stands():
    for marked, words in ERRORS.items():
        checked = check(marked.replace("^", ""), members=["utility", "maker"])
        assert_one(checked.problems, marked, words)


def test_each_trap_gets_one_warning_and_refuses_nothing():
    for marked, words in (WARNINGS | PITFALLS).items():
        checked = check(marked.replace("^", ""))
        assert_one(checked.warnings, marked, words)
        assert checked.problems == ()
        assert checked.pitfalls == (checked.warnings if marked in PITFALLS else ())


def test_limits_that_leave_one_value_are_not_called_impossible():
    assert not check("follows the twin require has(heat) && heat >= 8 && heat <= 8").warnings


def test_without_a_model_a_bare_name_is_refused_unless_twins_have_it():
    for marked, words, known in (
        ("when ^t > 8 || t < 2 then raise a", "telemetry.t for a series, or reported.t for", "t"),
        ("when silent(^t) for 1h then raise a", "write telemetry.t for a series", "t"),
        ("require ^before.t > 1", "write before.telemetry.t for a series", "t"),
        ("when telemetry.t > ^old.t then raise a", "write before.t", "old"),
        ("edition 1 derive d = ^before.t", '"edition 2", which needs protocol 2,', "before/t"),
    ):
        body = marked.replace("^", "")
        assert_one(check(body, "Pack-a", series=["u"], properties=["v"]).problems, marked, words)
        assert not check(body, "Pack-a", properties=[known]).problems
        assert not check(body, "Pack-a", series=[known]).problems


QUARANTINE = 'when temperature > 8 for 10m then raise warm set state = "bad"'


@pytest.mark.parametrize(
    ("body", "protected"),
    [
        (f"ends only with maker {QUARANTINE}", ["alarms", "readings", "results"]),
        ("ends only with maker derive heat = temperature * 2", ["readings", "results"]),
        ("ends only with maker when recalled then raise a", ["alarms"]),
        (f"ends only with maker require {GUARDED}", []),
        (f"ends only with maker protects alarms {QUARANTINE}", ["alarms"]),
        (f"ends only with maker protects nothing {QUARANTINE}", []),
        (f"follows the twin {QUARANTINE}", []),
    ],
)
def test_parties_protect_readings_results_and_alarms_unless_the_text_says_otherwise(
    body, protected
):
    checked = check(body)
    assert (checked.problems, checked.definition.second.protects) == ((), protected)
    assert (
        check_rule(checked.text, models=MODELS, default_edition=2).definition == checked.definition
    )


@pytest.mark.parametrize("terms", ["edition 1", "ends only with maker"])
def test_the_text_of_a_rule_that_an_earlier_release_stored_gives_the_same_rule(terms):
    stored = parse_rule(f'rule a for model "Pack" {terms} when temperature > 8 then raise warm')
    assert check_rule(print_rule(stored), models=MODELS, default_edition=2).definition == stored


def test_nothing_cannot_be_protected_together_with_something():
    with pytest.raises(InvalidRule, match="stands alone"):
        check(f"ends only with maker protects nothing, alarms {QUARANTINE}")


def test_a_ledger_that_cannot_protect_names_the_vote_and_the_words_that_opt_out():
    second = Protocol(version=2, activation_height=0)
    with pytest.raises(LedgerError) as raised:
        require_protocol(check(f"ends only with maker {QUARANTINE}").definition, second, 5)
    assert raised.value.code is Code.PROTOCOL_TOO_OLD
    assert '"protects nothing"' in raised.value.message
    assert "propose protocol 3" in raised.value.next_step
    require_protocol(
        check(f"ends only with maker protects nothing {QUARANTINE}").definition, second, 5
    )


def test_before_is_the_property_of_a_model_that_has_one_and_under_protocol_1():
    def last_line(body: str, model: str, **options: Any) -> str:
        return print_rule(check(body, model, **options).definition).splitlines()[-1]

    for edition in ("", "edition 2"):
        derived = last_line(f"{edition} derive n = before.size", PHOTO)
        assert derived == "derive reported.n = reported.before.size"
    (problem,) = check("require n >= before.n", PHOTO).problems
    assert 'write "edition 2" and before.reported.n' in problem.message
    advised = "require reported.n >= before.reported.n"
    assert last_line(f"edition 2 {advised}", PHOTO) == advised
    assert last_line("require before.n", "Job", default_edition=1) == "require reported.before.n"
    assert outline(f'rule a for model "{PHOTO}" derive n = before.size').model == PHOTO


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ('state == "open" && now > due', 'state == "open" && now > timestamp(due)'),
        ('due + duration("1h") < now', 'timestamp(due) + duration("1h") < now'),
        ("due > before.due", "timestamp(due) > timestamp(before.due)"),
        ("now > (has(due) ? due : now)", "now > timestamp(has(due) ? due : now)"),
        ("int(now - due) > cycles", "int(now - timestamp(due)) > cycles"),
    ],
)
def test_a_date_time_that_is_used_as_a_time_is_converted(written: str, meant: str):
    checked, by_hand = (check(f"when {each} then raise overdue") for each in (written, meant))
    assert (checked.text, checked.problems, checked.pitfalls) == (by_hand.text, (), ())


def test_a_date_time_stays_as_it_is_beside_a_text_in_the_first_edition_and_in_a_stored_rule():
    for checked in (
        check('when due == "2091-01-01T00:00:00Z" then raise a'),
        check("edition 1 require !has(due) || now < due"),
        check("edition 2 when now > due then raise a", is_stored=True),
    ):
        assert "timestamp" not in checked.text
        assert "write timestamp(reported.due)" in checked.pitfalls[0].message


def test_a_rule_is_told_that_a_derived_property_hides_samples():
    body = "when heat > 8 for 1m then raise a"

    def pitfalls(other: str) -> Any:
        return check(body, others=[parse_rule(f"rule b for {other}")]).pitfalls

    (pitfall,) = pitfalls(f'model "{PACK}" derive heat = telemetry.temperature')
    assert "b derives reported.heat only from the last sample" in pitfall.message
    assert not pitfalls(f'model "{PIPE}" derive heat = telemetry.temperature')
    assert not pitfalls(f'model "{PACK}" derive heat = cycles')


@pytest.mark.parametrize(
    ("marked", "words"),
    [
        ("when ^temperature > 8 for 1m then raise a", "in kelvin, not as double in degreeCelsius"),
        ("when ^state == 'a' then raise a", "has reported.state as int, not as string"),
        ("when silent(^cycles) for 1m then raise a", "lacks reported.cycles"),
        ("when true for 1m then set ^heat = 1", "lacks reported.heat"),
        ("when true for 1m then ^set defective = true on feeds", "lacks relationship.feeds"),
    ],
)
def test_a_later_version_that_changes_a_name_is_warned_of(marked, words):
    models, body = MODELS | {NEWER: LATER}, f"and subtypes {marked}"
    assert_one(check(body.replace("^", ""), models=models).pitfalls, body, words)
    (exact,) = check(marked.replace("^", ""), models=models).pitfalls
    assert f'{NEWER}; to bind them, write "and subtypes"' in exact.message


def test_a_check_asks_for_the_registered_models_of_related_twins_and_later_versions():
    rule = outline(f'rule a for model "{PACK}" and subtypes require related(feeds).a')
    known, parents = {PACK: MODELS[PACK]}, dict.fromkeys([*MODELS, NEWER], ())
    assert further_models(rule, known, "", parents) == [NEWER, PIPE]
    assert further_models(rule, known, "", {PACK: ()}) == []


EXPLAINED = {
    f"and subtypes follows the twin ends only with maker, bank require {GUARDED}": (
        f'each twin of "{PACK}", of its later versions and of their subtypes, whose owner',
        "reported.cycles is at least the previous value of reported.cycles.",
        "It follows the twin to a new owner, who must agree",
        "The consent of bank and maker is needed for disabling it",
        "It raises the event rule-failed when it fails",
    ),
    "follows the twin derive heat = temperature": (
        "to the latest sample of temperature.",
        "the twin's owner can end it alone",
    ),
    "ends only with maker require pressure <= related(feeds).max_pressure": (
        "the sample of pressure is at most reported.max_pressure of the twin related by feeds.",
        "A change of a related twin is not checked.",
        "through a migration, but not to a new owner",
    ),
    "when temperature > 8 for 10m then raise warm": (
        "is above 8, and that has been so for 10 minutes without a break.",
        "Every sample counts, also inside a batch.",
        "any member's mirror triggers it",
    ),
    "when temperature > 8 for 10m then set recalled = true": (
        "For its other actions the duration is exact only for samples that arrive in the order",
    ),
    "when temperature > 8 then raise warm": ("inside a batch, and also when it arrives late.",),
    "when silent(temperature) && recalled for 1h then raise offline": (
        "nothing has been written to telemetry.temperature for 1 hour, and all that time",
    ),
    "when now > due then raise overdue": (
        "the ledger's time is after reported.due",
        "true already when the rule is accepted",
    ),
    "when recalled then set defective = true on each includes": (
        "on each twin to which this one has the relationship includes.",
        "succeeds or fails by itself",
    ),
}


def test_everything_new_is_explained_in_sentences():
    for body, parts in EXPLAINED.items():
        sentences = " ".join(check(body).explanation)
        assert [each for each in parts if each not in sentences] == [], sentences
    assert "mirror triggers" not in " ".join(check("when recalled then raise a").explanation)
