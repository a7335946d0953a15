"""The card of a twin's position and route, and the captions that the map also uses."""

from typing import Any

from twinledger.core.proofs.wording.phrases import capital, plural
from twinledger.mirror.graphs import maps, routes
from twinledger.mirror.graphs.maps import Map
from twinledger.mirror.graphs.routes import Route
from twinledger.portal.explorer import atlas, elements, map_canvas, words
from twinledger.portal.explorer.map_canvas import Background, MapCanvas
from twinledger.portal.explorer.visit import Region, Visit


def card(visit: Visit, twin_id: str) -> Region[Any]:
    """Adds a card with a twin's position and route, which stays empty if it has none."""

    async def load() -> tuple[Route, Map, Background | None] | None:
        route = await visit.ask(routes.of_twin, twin_id)
        if route is None or not (route.source.geographic or route.is_moving):
            return None
        await visit.reload_after_loss((twin_id, key) for key in route.source.keys)
        plan = maps.of_route(route)
        return route, plan, await visit.ask(map_canvas.background, plan)

    return Region("its position", load, _draw)


def _draw(answer: tuple[Route, Map, Background | None] | None) -> None:
    if answer is None:
        return
    route, plan, land = answer
    title = "Route" if route.is_moving else "Position"
    name = words.key(route.source.keys[0])
    is_plain = route.source.keys[1:] or name.lower() == "position"
    with elements.card(title, "" if is_plain else f"by its value “{name}”", "route-card"):
        whereabouts(route, None)
        MapCanvas(plan, land, {}).trace(route)
        with elements.note(caption(route)):
            elements.link("Open the map", elements.address("/map", {"twin": route.twin_id}))


def whereabouts(route: Route, at_us: int | None) -> None:
    """Adds `Near Kassel, Germany, 3 Jan 14:00 CET`, if the route has a position by a time."""
    fixes = [fix for fix in route.fixes if at_us is None or fix.time_us <= at_us]
    if fixes and route.source.geographic:
        (time_us, point), text = fixes[-1], words.position(fixes[-1].point)
        with elements.line():
            elements.term(capital(text), atlas.coordinates(point), "value")
            elements.text(f" on {words.moment(time_us)}", "note")


def caption(route: Route) -> str:
    """Returns how many positions a route has, where it begins, and whether it has gaps."""
    text = "Some positions are missing, or hidden from you. " if route.has_gaps else ""
    if not route.is_moving:
        return text
    (time_us, point), count = route.fixes[0], plural(len(route.fixes), "position")
    start = f" ({words.position(point)})" if route.source.geographic else ""
    if route.is_cut:
        count = f"The last {count}"
    return f"{count} since {words.moment(time_us)}{start}. {text}"
