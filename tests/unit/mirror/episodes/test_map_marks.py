"""The map's default colour, and its marks for twins of unknown condition."""

from tests.support.mirror.episodes import GUEST, NOW, RECENT, ask, let_guest_read
from twinledger.client import operations as op
from twinledger.mirror.alarms.conditions import Calm
from twinledger.mirror.graphs import maps
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN
from twinledger.portal.explorer import map_canvas
from twinledger.portal.explorer.pages import map as map_page


def attention(box, **options):
    return ask(box, map_page._attention, EVERY_TWIN, ask(box, maps.draw, **options), **options)


def unknown(box, **options):
    return [it.condition.calm for it in attention(box, **options).unknown]


def test_a_silent_unchecked_or_hidden_twin_is_marked_but_a_clear_one_is_not(public):
    public.adopt()
    public.send([(0, 4.0), (10, 4.0)])
    assert unknown(public, settles=False) == [Calm.NOT_CHECKED]
    assert unknown(public) == [Calm.STALE]
    public.send(RECENT)
    assert unknown(public) == []
    let_guest_read(public, "telemetry")
    assert unknown(public, identity=GUEST) == [Calm.HIDDEN]


def test_the_map_knows_when_it_has_not_examined_every_twin(public, monkeypatch):
    public.adopt()
    assert attention(public).is_whole
    monkeypatch.setattr(map_page, "_EXAMINED_MAX", 1)
    public.run(op.create_twin("other"))
    assert not attention(public).is_whole


def test_the_usual_colour_is_a_value_that_a_rule_watches(public):
    for series in ("heat", "tilt"):
        public.send([(NOW - 20, 1.0), (NOW - 10, 2.0), (NOW, 3.0)], series=series)
    plan = ask(public, maps.draw)
    assert ask(public, map_page._usual_quantity, plan, ["box"]).path == "tilt"
    public.adopt()
    assert ask(public, map_page._usual_quantity, plan, ["box"]).path == "heat"


def test_no_colour_of_the_scale_is_near_red():
    colours = [bytes.fromhex(map_canvas.colour_at(step / 20)[1:]) for step in range(21)]
    assert all(red < green < blue for red, green, blue in colours)
