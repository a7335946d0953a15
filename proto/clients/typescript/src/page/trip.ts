/** Draws the chart below the answer: readings and limits, above a band with who had the twin. */

import { html, svg } from "./dom.js";
import type { Point, Trip } from "./report.js";

const MINUTE_MS = 60_000;
const DAY_MS = 1_440 * MINUTE_MS;
/** Readings that are further apart are joined by dots, because only a value holds there. */
const GAP_MS = 15 * MINUTE_MS;
const STEPS_MS = [10, 30, 60, 120, 360, 720, 1_440, 2_880, 10_080, 43_200, 525_600].map(
  (it) => it * MINUTE_MS,
);
const [EXCURSIONS_MAX, NARROW_MAX] = [500, 4];
const SIZES = { large: { width: 820, height: 400 }, small: { width: 340, height: 340 } };
const [LEFT, RIGHT, TOP, BAND, AXIS] = [38, 6, 20, 40, 22];
/** The width of a letter in the band, and of a label of the axis; the height of a label below it. */
const [LETTER, LABEL, ROW] = [8.5, 74, 18];

type Leg = Trip["legs"][number];

interface Frame {
  readonly x: (timeMs: number) => number;
  readonly y: (value: number) => number;
  readonly right: number;
  readonly bottom: number;
}

export function tripChart(trip: Trip): HTMLElement {
  const corrected = trip.asRecorded.length > 0 && "Amber is as first recorded, blue as corrected. ";
  const charts = Object.entries(SIZES).map(([size, { width, height }]) =>
    drawn(trip, size, width, height),
  );
  return html("figure", { id: "trip" }, ...charts, html("figcaption", {}, corrected, trip.caption));
}

function drawn(trip: Trip, size: string, width: number, height: number): SVGElement {
  const within = (points: readonly Point[]) =>
    points.filter(([ms]) => trip.fromMs <= ms && ms <= trip.toMs);
  const [readings, asRecorded] = [within(trip.readings), within(trip.asRecorded)];
  // Halves, so that no difference of two readings overflows.
  const halves = [...readings, ...asRecorded]
    .map((it) => it[1] / 2)
    .concat(trip.limits.map((it) => it[0] / 2));
  const [least = 0, greatest = 0] = [Math.min, Math.max].map((pick) =>
    halves.reduce((a, b) => pick(a, b), halves[0] ?? 0),
  );
  const right = width - RIGHT;
  const x = (ms: number) =>
    LEFT +
    Math.min(Math.max((ms - trip.fromMs) / (trip.toMs - trip.fromMs), 0), 1) * (right - LEFT);
  // A leg with minutes that is too narrow for its label has it below the axis.
  const narrow = trip.legs
    .filter((it) => it.held && !fits(it, x(it.toMs) - x(it.fromMs)))
    .slice(0, NARROW_MAX);
  const bottom = height - BAND - AXIS - narrow.length * ROW;
  const share = (value: number) =>
    greatest > least ? (value / 2 - least) / (greatest - least) : 0.5;
  const frame: Frame = {
    x,
    y: (value) => bottom - (0.08 + 0.84 * share(value)) * (bottom - TOP),
    right,
    bottom,
  };
  const label = "The readings, the limit, and who had the twin";
  return svg(
    "svg",
    { class: size, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": label },
    box("leg", LEFT, bottom + 2, right - LEFT, BAND - 2),
    ...trip.excursions.slice(0, EXCURSIONS_MAX).flatMap(([fromMs, toMs]) => {
      const [left, length] = [frame.x(fromMs), Math.max(frame.x(toMs) - frame.x(fromMs), 2)];
      return [
        box("excursion", left, TOP, length, bottom - TOP),
        box("share", left, bottom + 2, length, BAND - 2),
      ];
    }),
    ...(halves.length ? [...new Set([least, greatest])] : []).map((it) =>
      text("", LEFT - 4, frame.y(2 * it) + 4, "end", String(Number((2 * it).toPrecision(3)))),
    ),
    ...trip.legs.flatMap((each, at) => leg(each, at, frame)),
    ...narrow.map((each, at) => labelBelow(each, bottom + BAND + AXIS + (at + 1) * ROW - 4, frame)),
    ...trip.limits.map(([value]) =>
      svg("path", { class: "limit", d: `M${LEFT} ${frame.y(value)}H${right}` }),
    ),
    // Above the plot, no curve crosses it.
    text("limit", right, TOP - 6, "end", trip.limits.map((it) => `– – ${it[1]}`).join("  ")),
    ...steps("recorded", asRecorded, frame),
    ...steps("readings", readings, frame),
    ...ticks(trip, frame),
  );
}

function fits({ custodian, held }: Leg, width: number): boolean {
  return Math.max(custodian.length, held.length - 1) * LETTER <= width;
}

function labelBelow({ fromMs, toMs, custodian, held }: Leg, y: number, { x, right }: Frame) {
  const middle = (x(fromMs) + x(toMs)) / 2;
  return middle > right / 2
    ? text("leg", middle + 5, y, "end", `${custodian} ${held} ↑`)
    : text("leg", middle - 5, y, "start", `↑ ${custodian} ${held}`);
}

function leg(
  { fromMs, toMs, custodian, held }: Leg,
  at: number,
  { x, bottom }: Frame,
): SVGElement[] {
  const [left, width] = [x(fromMs), x(toMs) - x(fromMs)];
  if (width <= 0) return [];
  const kind = held ? "leg held" : "leg";
  const fitted = (words: string) => {
    const room = Math.floor(width / LETTER);
    return words.length <= room ? words : room > 2 ? `${words.slice(0, room - 1)}…` : "";
  };
  return [
    text(kind, left + width / 2, bottom + (held ? 18 : 26), "middle", fitted(custodian)),
    text(
      `${kind} minutes`,
      left + width / 2,
      bottom + 34,
      "middle",
      held.length * LETTER <= width + LETTER ? held : "",
    ),
    ...(at && left > LEFT
      ? [svg("path", { class: "hand-over", d: `M${left} ${TOP}V${bottom + BAND}` })]
      : []),
  ];
}

/** A value holds until the next reading, so the line has steps. */
function steps(kind: string, points: readonly Point[], { x, y }: Frame): SVGElement[] {
  const [solid, dotted]: [string[], string[]] = [[], []];
  for (const [at, [ms, value]] of points.entries()) {
    const [nextMs, next] = points[at + 1] ?? [ms, value];
    const [from, to] = [x(ms).toFixed(1), x(nextMs).toFixed(1)];
    const [level, nextLevel] = [y(value).toFixed(1), y(next).toFixed(1)];
    const isGap = nextMs - ms > GAP_MS;
    if (isGap) dotted.push(`M${from} ${level}H${to}V${nextLevel}`);
    solid.push(isGap ? `M${from} ${level}h0` : `M${from} ${level}H${to}V${nextLevel}`);
  }
  return [
    svg("path", { class: `steps ${kind}`, d: solid.join("") }),
    svg("path", { class: `steps ${kind} gap`, d: dotted.join("") }),
  ];
}

function ticks({ fromMs, toMs }: Trip, { x, right, bottom }: Frame): SVGElement[] {
  const leastMs = ((toMs - fromMs) * LABEL) / (right - LEFT);
  const stepMs = STEPS_MS.find((it) => it >= leastMs) ?? Math.ceil(leastMs / DAY_MS) * DAY_MS;
  const marks = [];
  for (let ms = Math.ceil(fromMs / stepMs) * stepMs; ms <= toMs; ms += stepMs) {
    const date = new Date(ms).toUTCString();
    const anchor = x(ms) > right - LABEL / 3 ? "end" : "middle";
    marks.push(
      text(
        "",
        x(ms),
        bottom + BAND + 16,
        anchor,
        ms % DAY_MS ? date.slice(17, 22) : date.slice(5, 11),
      ),
    );
  }
  return marks;
}

function box(kind: string, x: number, y: number, width: number, height: number): SVGElement {
  return svg("rect", { class: kind, x, y, width, height });
}

function text(kind: string, x: number, y: number, anchor: string, words: string): SVGElement {
  return svg("text", { class: kind, x, y, "text-anchor": anchor }, words);
}
