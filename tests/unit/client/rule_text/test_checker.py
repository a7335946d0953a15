import difflib
import random
import re
from pathlib import Path

import pytest

from tests.support.twins import build
from tests.unit.client.rule_text.strategies import rule, second_rule
from twinledger.client.rule_text import Checked, InvalidRule, check_rule, models_named, parse_rule
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.twins.rules.evaluating import Meter, evaluate
from twinledger.core.twins.rules.expressions import read_expression
from twinledger.core.twins.rules.functions import FUNCTIONS
from twinledger.core.twins.rules.printing import print_expression, print_rule

MACHINE, MOTOR, ORDER = "dtmi:acme:Machine;1", "dtmi:acme:Motor;1", "dtmi:acme:Order;1"
MODELS = {
    MACHINE: build.model(
        MACHINE,
        build.telemetry("temperature", "double"),
        build.prop("setpoint", "double", writable=True),
        build.prop("starts", "integer"),
        build.prop("mode", build.enum("on", "off")),
        build.prop("limits", build.obj(low="double", high="double")),
        build.prop("zones", build.map_of("boolean")),
        build.prop("faults", build.array("string")),
        build.component("motor", MOTOR),
        build.command("stop", "integer"),
        build.command("reset"),
        build.relationship("feeds"),
        build.relationship("parts"),
        build.prop("valid", "dateTime"),
        build.prop("day", "date"),
        build.prop("span", "duration"),
    ),
    MOTOR: build.model(MOTOR, build.telemetry("speed", "long"), build.prop("serial", "string")),
    ORDER: build.model(
        ORDER,
        build.prop("reason", "string"),
        build.relationship("concerns", MACHINE),
        build.relationship("rewinds", MOTOR),
    ),
}
MODELS[MACHINE].contents[0].telemetry.unit = "degreeCelsius"
MODELS[MACHINE].contents[10].relationship.max_multiplicity = 1
WHEN = "when starts > 1 at most once in 1h then "


def check(body: str) -> Checked:
    return check_rule(f'rule a for model "{MACHINE}"\n{body}', models=MODELS)


def test_many_misspelt_names_cause_few_close_comparisons(monkeypatch):
    def counted(matcher: difflib.SequenceMatcher[str]) -> float:
        compared.append(matcher)
        return ratio(matcher)

    compared: list[object] = []
    ratio = difflib.SequenceMatcher.ratio
    monkeypatch.setattr(difflib.SequenceMatcher, "ratio", counted)
    wide = build.model(MACHINE, *[build.prop(f"bearing{n}", "boolean") for n in range(40)])
    condition = " && ".join(f"baering{n}" for n in range(40))
    checked = check_rule(
        f'rule a for model "{MACHINE}" require {condition}', models={MACHINE: wide}
    )
    assert "did you mean bearing17?" in checked.problems[17].message
    assert len(compared) <= 2 * 20 * 8  # difflib may ask twice


def test_a_right_rule_is_resolved_typed_and_explained():
    checked = check(
        f"""when temperature < 40 && motor.speed > limits.low at most once in 1d12h then
        create "{ORDER}" related by concerns with reason = "cold"
        set desired.setpoint = 60
        send stop(starts) on feeds within 5m
        raise cold(faults)"""
    )
    checked.require_valid()
    assert checked.warnings == ()
    condition = "telemetry.temperature < 40 && telemetry.motor.speed > reported.limits.low"
    assert print_expression(checked.definition.when.condition) == condition
    assert checked.types == (
        ("telemetry.temperature", "double in degreeCelsius"),
        ("telemetry.temperature < 40", "bool"),
        ("telemetry.motor.speed", "int"),
        ("reported.limits.low", "double"),
        ("telemetry.motor.speed > reported.limits.low", "bool"),
        (condition, "bool"),
        ("reported.starts", "int"),
        ("reported.faults", "list of string"),
    )
    assert " ".join(checked.explanation) == (
        f'It applies to each twin of "{MACHINE}" whose owner has accepted the rule. '
        "It fires when the latest sample of temperature is below 40 and the latest sample of "
        "motor.speed is above reported.limits.low, if that was not so before the change. "
        "It then does not fire for the same twin for 1 day and 12 hours. "
        f'It creates a twin of "{ORDER}", owned by the rule\'s member, with the relationship '
        'concerns to this twin, and sets its reported.reason to "cold". '
        "It sets desired.setpoint to 60 on the twin. "
        "It sends the command stop with reported.starts to the target of the twin's only "
        "relationship feeds, to be answered within 5 minutes. "
        "It raises the event cold with reported.faults. "
        "If one of these actions is refused, none takes effect."
    )
    assert models_named(checked.definition) == [MACHINE, ORDER]


# ^ marks where the caret belongs.
ERRORS = {
    "require ^tempreature < 40": "did you mean temperature?",
    "require ^motor.sped > 0": "did you mean motor.speed?",
    "require ^limits.hihg > 0": "did you mean high?",
    "require ^xyz": "write one of temperature, setpoint",
    "require mode == ^idle": "or a text in quotes",
    "require 20 < temperature ^< 40": "20 < x && x < 40",
    "require ^reported.temperature < 40": "write telemetry.temperature",
    "require ^telemetry.starts < 40": "write reported.starts",
    "require ^desired.starts < 40": "not writable",
    "require ^stop": "is its command",
    "require ^starts.x": "only a map has fields",
    "require ^starts": "must be a bool, not int",
    "require temperature ^< '40'": "< cannot take (double, string); give it (double, double)",
    "require ^true && true && starts": "&& cannot take",
    "require faults.exists(x, x ^> 1)": "(string, int)",
    "require zones.all(x, zones[x] ^+ 1 > 0)": "(bool, int)",
    "require starts ^== '1'": "never equal",
    "require 1 ^in faults": "never equal",
    "require starts ^!= null": "write has(",
    "require mode ^== 'of'": 'one of ["off", "on"]',
    "require mode ^in ['on', 'of']": 'one of ["off", "on"]',
    "require starts ^/ (2 - 2) > 1": "divides by zero",
    "require starts > 1 ^% 0": "divides by zero",
    "require starts < 9223372036854775807 ^+ 1": "more than 64 bits",
    "require now - ^duration('1 week') > now": "no duration",
    "require day ^> now": 'write timestamp(... + "T00:00:00Z")',
    "require span ^> duration('1h')": "keep a number of seconds",
    "derive starts = ^starts + 1": "from itself",
    "derive limits = {'low': ^limits.high}": "from itself",
    "derive starts = ^temperature": "is int, not double; write round(...)",
    "derive faults = ^[starts]": "is list of string, not list of int",
    "derive starts = 2147483647 ^+ 1": "32 bits",
    "derive ^temperature = 1": "is its telemetry, not a property",
    WHEN + "set ^desired.starts = 1": "not writable",
    WHEN + "set mode = ^'of'": "one of",
    WHEN + "set starts = 1, ^starts = 2": "set twice",
    WHEN + "^set x = 1 on feed": "did you mean feeds?",
    WHEN + "^send stpo(1) within 1m": "did you mean stop?",
    WHEN + "^send stop within 1m": "write stop(VALUE)",
    WHEN + "send stop(^'now') within 1m": "must be an integer",
    WHEN + "send reset(^1) within 1m": "takes no value",
    WHEN + "raise late(now ^- now)": "write int(...)",
    WHEN + f"^create '{ORDER}' related by concern": "did you mean concerns?",
    WHEN + f"^create '{ORDER}' related by rewinds": "is or extends dtmi:acme:Motor",
    WHEN + f"create '{ORDER}' related by concerns with ^reson = 'a'": "did you mean reason?",
}
WARNINGS = {
    "^when starts > 1 then raise a": "at most once in",
    "when ^true at most once in 1h then raise a": "reads nothing",
    "require ^starts > 0 && starts < 9": "!has(reported.starts) ||",
    WHEN + "^create 'dtmi:acme:Other;1' related by a": "is not known",
}
PITFALLS = {
    "require !has(valid) || ^valid > now": "write timestamp(reported.valid)",
    "require !has(valid) || ^valid == '2091-01-01T00:00:00Z'": "write timestamp(reported.valid)",
    "derive starts = int(now - (^has(valid) ? valid : now))": "is a dateTime",
    "derive starts = size(^valid)": "write string(timestamp(reported.valid))",
    "derive motor.serial = ^valid": "write string(timestamp(reported.valid))",
    "derive valid = timestamp(^day)": 'write timestamp(reported.day + "T00:00:00Z")',
    "derive starts = int(duration(^span))": "cannot read as a duration",
    "require !has(span) || ^span < 'PT9H'": "cannot read as a duration",
    "require !has(^temperature) || temperature > 20": "a backdated sample",
    "edition 1 when timestamp(starts) < ^now at most once in 1h then raise a": "time alone",
    WHEN + "^set x = 1 on parts": 'NO_RELATED_TWIN; to act on all of them write "on each parts"',
    WHEN + "^send reset on parts within 1s": "allows several parts",
}


def test_each_error_is_reported_once_where_it_stands():
    for marked, words in ERRORS.items():
        checked = check(marked.replace("^", ""))
        assert [(p.line, p.column) for p in checked.problems] == [(2, marked.index("^") + 1)], (
            marked
        )
        assert words in checked.problems[0].message, marked
        with pytest.raises(InvalidRule):
            checked.require_valid()


def test_each_warning_is_reported_once_and_refuses_nothing():
    for marked, words in WARNINGS.items():
        checked = check(marked.replace("^", ""))
        checked.require_valid()
        assert [each.column for each in checked.warnings] == [marked.index("^") + 1], marked
        assert words in checked.warnings[0].message


def test_each_pitfall_is_also_a_warning_and_refuses_nothing():
    for marked, words in PITFALLS.items():
        checked = check(marked.replace("^", ""))
        checked.require_valid()
        assert [each.column for each in checked.pitfalls] == [marked.index("^") + 1], marked
        assert words in checked.pitfalls[0].message
        assert checked.warnings == checked.pitfalls


@pytest.mark.parametrize(
    ("advised", "later", "earlier"),
    [
        ("timestamp(valid)", "2091-01-01T00:00:00+02:00", "2001-01-01T00:00:00Z"),
        ("timestamp(valid)", Timestamp(4 * 10**15), Timestamp(10**15)),
        ('timestamp(day + "T00:00:00Z")', "2091-01-01", "2001-01-01"),
    ],
)
def test_the_advice_for_times_works_for_each_stored_form(advised, later, earlier):
    checked = check(f"require {advised} > now")
    assert (checked.problems, checked.pitfalls) == ((), ())
    condition = read_expression(checked.definition.require)
    for value, expected in ((later, True), (earlier, False)):
        values = dict.fromkeys(condition.paths, value)
        assert evaluate(condition, values.get, 2 * 10**15, Meter(1000)) is expected


def test_a_rule_names_the_subtypes_and_later_versions_that_have_no_copy_of_it():
    text = f'rule a for model "{MACHINE}" require true'
    lathe, newer = "dtmi:acme:Lathe;1", "dtmi:acme:Machine;2"
    parents = {MACHINE: [], MOTOR: [], lathe: [MACHINE], newer: []}
    (pitfall,) = check_rule(text, models=MODELS, parents=parents).pitfalls
    assert f"later versions: {lathe}, {newer};" in pitfall.message
    others = [
        parse_rule(f'rule b for model "{lathe}" require true'),
        parse_rule(f'rule c for model "{newer}" require false'),
    ]
    (pitfall,) = check_rule(text, models=MODELS, parents=parents, others=others).pitfalls
    assert f"later versions: {newer};" in pitfall.message


@pytest.mark.parametrize("name", ["Machine", "machine;1", "acme:Machine"])
def test_the_short_name_of_a_registered_model_is_that_model(name):
    text = f'rule a for model "{name}" and subtypes when starts > 1 then raise a'
    checked = check_rule(text, models=MODELS)
    assert (checked.definition.model, checked.problems) == (MACHINE, ())
    text = f'rule a for twin "t" when reported.hot then create "{name}" related by a'
    assert (
        check_rule(text, parents={MACHINE: []}).definition.when.actions[0].create.model == MACHINE
    )


def test_a_label_stays_one_if_the_text_says_so_or_no_model_has_its_name():
    text = 'rule a for label "Machine" when reported.hot then create label "Machine" related by a'
    stored = check_rule(text, models=MODELS, default_edition=2).definition
    assert (stored.model, stored.when.actions[0].create.model) == ("Machine", "Machine")
    assert check_rule(print_rule(stored), models=MODELS).definition == stored
    other = check_rule('rule a for model "urn:Machine" require true', models=MODELS)
    assert other.definition.model == "urn:Machine"
    with pytest.raises(InvalidRule, match="the id of a model"):
        check_rule(f'rule a for label "{MACHINE}" require true', models=MODELS)


def test_an_ambiguous_short_name_is_refused_with_the_candidates():
    with pytest.raises(InvalidRule) as raised:
        check_rule(
            'rule a for model "Machine" require true', parents={MACHINE: [], "dtmi:b:Machine;1": []}
        )
    (problem,) = raised.value.problems
    assert problem.column == 18
    assert f"{MACHINE}, dtmi:b:Machine;1" in problem.message
    assert 'label "Machine"' in problem.message


def test_what_is_right_gets_neither_an_error_nor_a_warning():
    for body in (
        "require !has(starts) || starts > 0.5",
        "require !has(limits.low) || size(limits) == 2",
        "derive setpoint = starts * 2",
        "derive starts = zones.hall ? size(faults[0]) : max(1, motor.speed, 3)",
        "derive faults = []",
        "require !has(day) || day < '2027-01-01'",
        "require !has(span) || span == 'PT1H'",
        WHEN + "send reset within 1s set anything = 1 on feeds create 'Label' related by a",
    ):
        checked = check(body)
        assert (checked.problems, checked.warnings) == ((), ()), body


def test_the_result_of_every_functions_example_passes():
    for function in FUNCTIONS.values():
        if function.name not in ("!=", "&&", "||"):  # theirs show mistakes on purpose
            assert check(f"require ({function.example}) == ({function.result})").problems == ()


def test_without_a_model_names_have_any_type_and_may_mean_the_twins_series():
    text = 'rule a for twin "pump-7" derive flow = flow.mean + flowing'
    checked = check_rule(text, twin_model="Pump", series=["flow"], properties=["flowing"])
    assert checked.problems == ()
    assert checked.types[-1] == ("telemetry.flow.mean + reported.flowing", "any")
    assert "from itself" in check_rule(text, properties=["flow", "flowing"]).problems[0].message


def test_a_rule_for_one_twin_is_checked_by_that_twins_model():
    text = 'rule a for twin "machine-1" require start > 0'
    (problem,) = check_rule(text, models=MODELS, twin_model=MACHINE).problems
    assert "did you mean starts?" in problem.message


def test_a_constant_that_takes_too_many_steps_is_an_error():
    row = list(range(30))
    (problem,) = check(f"require {row}.all(a, {row}.all(b, {row}.all(c, true)))").problems
    assert "steps" in problem.message


@pytest.mark.slow
def test_any_generated_rule_can_be_checked_and_stays_as_it_is():
    rng = random.Random(0)
    for generate in [rule, second_rule] * 40:
        definition = generate(rng)
        checked = check_rule(print_rule(definition), models=MODELS, twin_model=MACHINE)
        assert checked.definition == definition


def test_the_rule_under_writing_a_rule_parses():
    page = (Path(__file__).resolve().parents[4] / "docs" / "rules.md").read_text()
    (text,) = re.findall(r"```text\n(.*?)```", page.split("## Writing a rule")[1], re.DOTALL)[:1]
    assert len(parse_rule(text).when.actions) == 3


def test_the_guard_that_a_warning_advises_is_explained_in_words():
    checked = check_rule('rule r for twin "a" require !has(level) || !open')
    assert "reported.level is absent or reported.open is false." in checked.explanation[1]
