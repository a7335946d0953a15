"""The time slider, from the beginning to now by effective time. The page's URL stores its time."""

from collections.abc import Awaitable, Callable
from typing import Final

from nicegui.events import GenericEventArguments

from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit

_STEPS_MAX: Final = 240
_ROUND_STEPS_US: Final = (
    *(seconds * SECOND_US for seconds in (1, 5, 15)),
    *(minutes * MINUTE_US for minutes in (1, 5, 15, 30)),
    *(hours * HOUR_US for hours in (1, 3, 6, 12)),
)
_ON_INPUT: Final = """(event) => {
    // Not on the parent, whose style Vue resets whenever the page changes.
    event.target.style.setProperty("--part", event.target.value / event.target.max);
    emit(event.target.valueAsNumber);
}"""
_ON_PLAY: Final = """(event) => {
    const button = event.currentTarget, input = button.parentNode.querySelector("input");
    const stop = () => {
        button.timer = clearInterval(button.timer);
        button.setAttribute("aria-pressed", false);
    };
    const move = (position) => {
        input.value = position;
        input.dispatchEvent(new Event("input"));
        if (input.value === input.max) stop();
    };
    if (button.timer) return stop();
    button.setAttribute("aria-pressed", true);
    button.timer = setInterval(() => move(input.valueAsNumber + 1), 200);
    input.addEventListener("pointerdown", stop, { once: true });
    if (input.value === input.max) move(0);
}"""


def round_step_us(span_us: int, steps_max: int) -> int:
    """Returns the smallest round duration that divides a span into at most `steps_max` steps."""
    fitting = (step for step in _ROUND_STEPS_US if step * steps_max >= span_us)
    return next(fitting, -(-span_us // (steps_max * DAY_US)) * DAY_US)


class TimeSlider:
    """A slider whose last position is now. On a phone it stays above the bar at the bottom.

    Attributes:
        at_us: The chosen time; None is now.
    """

    def __init__(
        self,
        visit: Visit,
        earliest_us: int,
        on_change: Callable[[], Awaitable[object]],
        *,
        playable: bool = False,
    ) -> None:
        """Adds it. `on_change` is never called twice at once, and always after the last move."""
        self.at_us = visit.time()
        self._visit, self._on_change = visit, on_change
        self._moved = self._busy = False
        now_us = words.now_us()
        earliest_us = min(earliest_us, now_us - MINUTE_US)
        self._step_us = round_step_us(now_us - earliest_us, _STEPS_MAX)
        self._first_us = earliest_us - earliest_us % self._step_us
        self._last = (now_us - self._first_us) // self._step_us + 1
        position = self._last
        if self.at_us is not None:
            position = max(0, min(position - 1, (self.at_us - self._first_us) // self._step_us))
        with Tag("div", "slider playable" if playable else "slider"):
            if playable:
                play = Tag("button", "button play", type="button", aria_label="Play")
                play.on("click", js_handler=_ON_PLAY)
            with Tag("div").style(f"--part: {position / self._last}"):
                self._input = Tag("input", type="range", min=0, max=self._last, aria_label="Time")
                self._input.set(defaultValue=position)
            with elements.line(classes="slider-labels"):
                elements.note(words.moment(self._first_us))
                self._label = Tag("output", "name")
                self._end = elements.note()
        self._input.on("input", self._move, js_handler=_ON_INPUT, throttle=0.1)
        self._describe()

    @property
    def at(self) -> str:
        """The chosen time for an address; empty for now."""
        return "" if self.at_us is None else words.time_parameter(self.at_us)

    def _describe(self) -> None:
        seconds = self._step_us < MINUTE_US
        label = "Now" if self.at_us is None else words.moment(self.at_us, seconds=seconds)
        self._label.write(label)
        self._end.write("" if self.at_us is None else "now")
        self._input.set(aria_valuetext=label)

    async def _move(self, event: GenericEventArguments) -> None:
        position = event.args
        if not isinstance(position, int) or not 0 <= position <= self._last:
            return
        self.at_us = None if position == self._last else self._first_us + position * self._step_us
        self._describe()
        self._moved = True
        if self._busy:
            return
        self._busy = True
        try:
            while self._moved:
                self._moved = False
                self._visit.remember(at=self.at)
                await self._on_change()
        finally:
            self._busy = False
