/**
 * Draws a series over time, with the timeline's numbered entries as flags.
 *
 * No line joins two values, because the ledger does not know what lay between them.
 */

import { grouped, moment } from "../wording/formats.js";
import { plural } from "../wording/phrases.js";
import { html, sentence, svg } from "./dom.js";
import { dateOf, type Mark, type Series } from "./report.js";
import type { Flags } from "./timeline.js";

type Range = readonly [low: number, high: number];
type Scale = (value: number) => number;
type Tick = readonly [value: number, label: string];

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const STEPS_MS = [
  ...[1, 5, 15, 30].flatMap((count) => [count * 1000, count * MINUTE]),
  ...[1, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 4, 7, 14].map((count) => count * DAY),
].sort((one, other) => one - other);
const STEPS_MONTHS = [1, 2, 3, 6, 12, 24, 60, 120, 240, 600, 1200, 6000, 24_000, 60_000];
const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");
const [HEIGHT, TOP, BOTTOM, RIGHT] = [176, 26, 22, 12];
const FLAG_WIDTH = 20;

export function chart(series: Series, flags: Flags): HTMLElement {
  const { title, marks } = series;
  const [start, end] = extent(marks.flatMap((it) => [it.fromMs, it.toMs]));
  // An entry that lies far away would squeeze the values into a line.
  const reach = Math.max(end - start, DAY);
  const near = [...flags]
    .map(([entry, number]) => ({ number, kind: entry.kind, ms: Number(dateOf(entry) / 1000n) }))
    .filter(({ ms }) => start - reach <= ms && ms <= end + reach);
  const times = padded(extent([start, end, ...near.map(({ ms }) => ms)]), 0.02, MINUTE);
  const [low, high] = extent(marks.flatMap((it) => [it.min, it.max]));
  const values = padded([low, high], 0.06, Math.abs(high) / 10 || 1);
  const [from, to] = [start, end].map((ms) => moment(BigInt(Math.floor(ms)) * 1000n));
  const figures = `From ${from} to ${to}; lowest ${figure(low)}, highest ${figure(high)}.`;
  const outside = flags.size - near.length;
  const caption = [
    figures,
    series.caption,
    near.length > 0 ? "The numbers are entries of the timeline." : "",
    outside > 0
      ? `${plural(outside, "numbered entry lies", "numbered entries lie")} outside the chart.`
      : "",
  ];
  const picture = (size: string, width: number) => {
    const attributes = { class: size, viewBox: `0 0 ${width} ${HEIGHT}`, role: "img" };
    const content = plot(width, marks, near, times, values);
    return svg("svg", { ...attributes, "aria-label": `Chart of ${title}` }, ...content);
  };
  return html(
    "figure",
    {},
    html("h2", {}, ...sentence(title)),
    picture("large", 720),
    picture("small", 340),
    html("figcaption", {}, caption.filter(Boolean).join(" ")),
  );
}

interface Flag {
  readonly number: number;
  readonly kind: string;
  readonly ms: number;
}

function plot(
  width: number,
  marks: readonly Mark[],
  flags: readonly Flag[],
  times: Range,
  values: Range,
): SVGElement[] {
  const levels = valueTicks(values);
  const left = 12 + 7 * Math.max(2, ...levels.map(([, label]) => label.length));
  const [right, bottom] = [width - RIGHT, HEIGHT - BOTTOM];
  const [x, y] = [scale(times, [left, right]), scale(values, [bottom, TOP])];
  const horizontal = levels.flatMap(([value, label]) => [
    svg("line", { class: "grid", x1: left, x2: right, y1: y(value), y2: y(value) }),
    svg("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, label),
  ]);
  const vertical = timeTicks(times, Math.ceil((right - left) / 95))
    .filter(([ms]) => x(ms) > left + 10 && x(ms) < right - 70)
    .flatMap(([ms, label]) => [
      svg("line", { class: "grid", x1: x(ms), x2: x(ms), y1: TOP, y2: bottom + 4 }),
      svg("text", { x: x(ms), y: HEIGHT - 5, "text-anchor": "middle" }, label),
    ]);
  return [
    ...horizontal,
    ...vertical,
    svg("text", { x: right, y: HEIGHT - 5, "text-anchor": "end" }, "UTC"),
    ...drawMarks(marks, x, y),
    ...drawFlags(flags, x, width),
  ];
}

function drawMarks(marks: readonly Mark[], x: Scale, y: Scale): SVGElement[] {
  const periods = marks.filter((it) => it.fromMs !== it.toMs);
  const bars = periods.map(({ fromMs, toMs, min, max }) => {
    const gap = (toMs - fromMs) / 25;
    return `M${x(fromMs + gap)} ${y(min)}H${x(toMs - gap)}V${y(max)}H${x(fromMs + gap)}z`;
  });
  const dots = marks.map((it) => `M${x((it.fromMs + it.toMs) / 2)} ${y(it.mean)}h0`);
  return [
    svg("path", { class: "ranges", d: bars.join("") }),
    svg("path", { class: "dots", "stroke-width": dots.length > 100 ? 2.2 : 6, d: dots.join("") }),
  ];
}

/** Each flag has a line at its exact time. Its number moves aside for a neighbour's, or is left out. */
function drawFlags(flags: readonly Flag[], x: Scale, width: number): SVGElement[] {
  let free = 0;
  return flags.map(({ number, kind, ms }) => {
    const at = x(ms);
    const line = svg("line", { x1: at, x2: at, y1: TOP, y2: HEIGHT - BOTTOM });
    const side = Math.max(FLAG_WIDTH, 7 * String(number).length + 4);
    const centre = Math.max(at, free + side / 2);
    const hasRoom = centre - at <= 2 * FLAG_WIDTH && centre + side / 2 <= width;
    if (hasRoom) free = centre + side / 2 + 2;
    const corner = kind === "alarm" ? 9 : 2;
    const label = [
      svg("path", { d: `M${centre} 18L${at} ${TOP}` }),
      svg("rect", { x: centre - side / 2, y: 1, width: side, height: 17, rx: corner }),
      svg("text", { x: centre, y: 13.5, "text-anchor": "middle" }, String(number)),
    ];
    return svg("g", { class: `flag ${kind}` }, line, ...(hasRoom ? label : []));
  });
}

function extent(numbers: readonly number[]): Range {
  return [numbers.reduce((a, b) => Math.min(a, b)), numbers.reduce((a, b) => Math.max(a, b))];
}

/** Widens a range by a share of it, or by `least` if it is too narrow to tell its ends apart. */
function padded([low, high]: Range, share: number, least: number): Range {
  const margin = high - low > Math.abs(high) * 1e-12 ? (high - low) * share : least;
  return [low - margin, high + margin];
}

function scale([low, high]: Range, [from, to]: Range): Scale {
  return (value) => Math.round((from + ((value - low) / (high - low)) * (to - from)) * 10) / 10;
}

function valueTicks([low, high]: Range): Tick[] {
  const unit = 10 ** Math.floor(Math.log10((high - low) / 5));
  const step = unit * ([1, 2, 5].find((each) => (high - low) / (each * unit) <= 5) ?? 10);
  return Array.from({ length: 6 }, (_, index) => (Math.ceil(low / step) + index) * step)
    .filter((value) => value <= high)
    .map((value) => [value, figure(value, 14)]);
}

function figure(value: number, digits = 6): string {
  const text = String(
    Math.abs(value) < 1e15 && Number.isInteger(value) ? value : +value.toPrecision(digits),
  );
  return text.includes("e") ? text : text.replace(/\d+/, (whole) => grouped(BigInt(whole)));
}

/** Returns round times, at most about `count` of them. */
function timeTicks([start, end]: Range, count: number): Tick[] {
  const least = (end - start) / count;
  const indexes = Array.from({ length: count + 2 }, (_, index) => index);
  const stepMs = STEPS_MS.find((each) => each >= least);
  if (stepMs) {
    const times = indexes.map((index) => new Date((Math.ceil(start / stepMs) + index) * stepMs));
    return times.map((time) => {
      const date = `${time.getUTCDate()} ${MONTHS[time.getUTCMonth()]}`;
      const clock = time
        .toISOString()
        .split("T")[1]
        ?.slice(0, stepMs < MINUTE ? 8 : 5);
      if (stepMs >= DAY) return [+time, `${date} ${time.getUTCFullYear()}`];
      return [+time, stepMs < MINUTE ? `${clock}` : `${date} ${clock}`];
    });
  }
  const step = STEPS_MONTHS.find((each) => each * 30 * DAY >= least) ?? 120_000;
  const first = new Date(start).getUTCFullYear() * 12 + new Date(start).getUTCMonth();
  return indexes.map((index) => {
    const month = (Math.floor(first / step) + index) * step;
    const ms = new Date(0).setUTCFullYear(0, month);
    const year = String(Math.floor(month / 12));
    return [ms, step < 12 ? `${MONTHS[month % 12]} ${year}` : year];
  });
}
