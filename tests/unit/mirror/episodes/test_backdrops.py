"""The limits, episodes and custody that a chart shows behind its readings."""

from dataclasses import replace

from tests.support.execution.legs import handing
from tests.support.mirror.episodes import at
from tests.support.mirror.plant import GUEST, admit_guest, hide
from tests.support.twins.build import model, telemetry
from twinledger.client import operations as op
from twinledger.mirror.alarms import backdrops
from twinledger.mirror.reading.series import plots
from twinledger.mirror.reading.sql.periods import Period
from twinledger.portal.explorer import drawings
from twinledger.portal.explorer.vocabulary import PLAIN

HEAT = "telemetry/heat"
READINGS = [(0, 5.0), (10, 9.0), (20, 14.2), (30, 5.0), (40, 9.0), (45, 5.0)]


def drawn(box, reader=None):
    box.settle()
    with box.view(reader) as view:
        plot = plots.plot(view, "box", HEAT)
        backdrop = backdrops.of_chart(view, plot.chart, Period(at(0), at(60)))
    return drawings.with_backdrop(drawings.of_plot(plot, PLAIN), plot.chart, backdrop, PLAIN)


def test_a_chart_has_the_limit_the_episodes_and_the_alarm_of_its_rule(box):
    box.adopt()
    box.send(READINGS)
    drawing = drawn(box)
    assert drawing.limits == [[(at(0), 8, "rule: above 8 for 10 minutes")]]
    assert drawing.episodes == [(at(10), at(30), "")]
    assert drawing.brief == [(at(40), at(45), "")]
    assert not drawing.custody
    with box.view() as view:
        assert {key: it.peak for key, it in backdrops.alarmed(view, "box").items()} == {HEAT: 14.2}


def test_only_a_comparison_of_the_values_themselves_is_a_limit(public):
    public.send(READINGS)
    bodies = {
        "both": "when -2 * 9 > telemetry.heat || !(telemetry.heat < 20) then raise a",
        "doubled": "when 2 * telemetry.heat > 30 then raise a",
        "joined": "when telemetry.heat > 12 && telemetry.door > 0 then raise a",
        "moving": "when telemetry.heat > telemetry.door then raise a",
        "other": "when telemetry.door > 3 then raise a",
        "range": "require telemetry.heat >= -40 && telemetry.heat <= 99",
        "unset": "when telemetry.heat > reported.unset then raise a",
    }
    for name, body in bodies.items():
        public.adopt(body, name=name)
    assert sorted(each[0].label for each in drawn(public).limits) == [
        "both: at least 20",
        "both: below -18",
        "joined: above 12, among other conditions",
        "range: must be at least -40",
        "range: must be at most 99",
    ]


def test_a_property_is_a_limit_while_it_has_a_value_and_only_for_its_readers(public):
    public.adopt("when telemetry.heat > reported.most then raise warm")
    public.run(op.update_twin("box", set={"most": 8}, observed_at=at(-5)))
    public.run(op.update_twin("box", delete=["most"], observed_at=at(15)))
    public.run(op.update_twin("box", set={"most": 6.5}, observed_at=at(25)))
    public.send(READINGS)
    (steps,) = drawn(public).limits
    assert [each[:2] for each in steps] == [(at(0), 8), (at(15), None), (at(25), 6.5)]
    assert steps[-1].label == "rule: above 6.5 (most)"
    admit_guest(public)
    hide(public, "box", "reported/most")
    hidden = drawn(public, GUEST)
    assert hidden.runs
    assert not [*hidden.limits, *hidden.episodes, *hidden.brief]


def test_a_limit_is_converted_to_the_unit_of_the_chart_or_left_out(public):
    def heat(model_id, unit):
        result = model(model_id, telemetry("heat", "double"))
        result.contents[0].telemetry.unit = unit
        result.contents[0].telemetry.semantic_type = "Temperature"
        return result

    kind = "dtmi:utility:Oven;1"
    public.run(op.register_model(heat(kind, "degreeCelsius")), op.create_twin("oven", model=kind))
    public.adopt("when telemetry.heat > 100 then raise hot", scope=f'model "{kind}"')
    public.send(READINGS, twin_id="oven")
    with public.view() as view:
        chart = plots.plot(view, "oven", HEAT).chart
        fahrenheit, joule = (
            backdrops.of_chart(view, replace(chart, unit=unit), Period(0, at(60))).limits
            for unit in ("degreeFahrenheit", "joule")
        )
    assert (fahrenheit[0].steps, joule) == (((0, 212),), ())


def test_a_chart_says_who_had_the_twin_when(public):
    public.send(READINGS)
    operation, by = handing(public.chain, "maker", at(15), "box")
    public.run(operation, by=by)
    first, second = drawn(public).custody
    assert (first.label, second.from_us, second.label) == ("utility", at(15), "maker")
