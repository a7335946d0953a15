/** Turns verified values and totals into series of a size that a chart can draw. */

import { type CanonicalValue, isNumber } from "../core/canonical.js";
import type { Totals } from "../verify/ledger-types.js";
import { type CheckedSeries, countedTotals } from "../verify/series/result.js";
import { say } from "../wording/catalogue.js";
import { grouped } from "../wording/formats.js";
import { plural } from "../wording/phrases.js";
import type { Mark, Series } from "./report.js";

/** A series with no more samples, such as a log of incidents, is listed instead of drawn. */
export const RARE = 8;
/** About one for each pixel of a chart's width. */
const SLICES = 700;
/** The years 1 to 9999, and the ledger's own limit for samples: beyond, a range would overflow. */
const DRAWABLE = { fromUs: -62_135_596_800_000_000n, toUs: 253_402_300_800_000_000n, size: 1e280 };

export interface Point {
  readonly timeUs: bigint;
  readonly value: CanonicalValue;
}

/** Returns the series of some values, unless none is a number. `caption` says what a dot is. */
export function ofPoints(title: string, points: readonly Point[], caption: string): Series[] {
  const all = points
    .flatMap(({ timeUs, value }): Mark[] => {
      if (!isNumber(value)) return [];
      const [ms, number] = [Number(timeUs) / 1000, Number(value)];
      const fits = DRAWABLE.fromUs <= timeUs && timeUs < DRAWABLE.toUs;
      return fits && Math.abs(number) <= DRAWABLE.size
        ? [{ fromMs: ms, toMs: ms, min: number, max: number, mean: number }]
        : [];
    })
    .sort((one, other) => one.fromMs - other.fromMs);
  if (all.length === 0) return [];
  const marks = all.length > 2 * SLICES ? extremes(all) : all;
  const sentences = [caption];
  if (marks.length < all.length) {
    sentences.push(
      `Of ${grouped(all.length)}, the lowest and highest of each short span are drawn.`,
    );
  }
  if (all.length < points.length) {
    sentences.push(`${plural(points.length - all.length, "value")} cannot be drawn.`);
  }
  return [{ title, caption: sentences.join(" "), marks }];
}

/** Keeps the first and the last dot, and the lowest and the highest of each slice of time. */
function extremes(dots: readonly Mark[]): Mark[] {
  const [start, end] = [dots[0]?.fromMs ?? 0, dots.at(-1)?.fromMs ?? 0];
  const slices = new Map<number, [low: Mark, high: Mark]>();
  for (const dot of dots) {
    const slice = Math.floor(((dot.fromMs - start) / (end - start || 1)) * SLICES);
    const [low, high] = slices.get(slice) ?? [dot, dot];
    slices.set(slice, [dot.min < low.min ? dot : low, dot.max > high.max ? dot : high]);
  }
  const kept = new Set([dots[0], dots.at(-1), ...[...slices.values()].flat()]);
  return dots.filter((dot) => kept.has(dot));
}

/** Returns the series of some totals, unless none has a number. */
export function ofPeriods(title: string, periods: readonly Totals[]): Series[] {
  const marks = periods
    .filter(({ numbers }) => numbers > 0n)
    .map(({ fromUs, toUs, min, max, sum, numbers }) => ({
      fromMs: Number(fromUs / 1000n),
      toMs: Number(toUs / 1000n),
      min: Number(min),
      max: Number(max),
      mean: sum / Number(numbers),
    }));
  const caption =
    "Each bar spans the lowest to the highest reading of a period, and its dot is their mean." +
    " The readings' authors state the dates.";
  return marks.length > 0 ? [{ title, caption, marks }] : [];
}

/** Returns the series of private samples, or of their hours if not all that count are listed. */
export function ofPrivate(claim: CheckedSeries): Series[] {
  const { twinId, series, samples, periods } = countedTotals(claim);
  const title = say("part", twinId, series) + (claim.complete ? "" : ", WITH GAPS");
  if (claim.detail !== "samples" || claim.publicCount) return ofPeriods(title, periods);
  return ofPoints(title, samples, "Each dot is one reading, at the date that its author states.");
}

/** Returns the caption for a property's values, each of which has a stated date or not. */
export function datesOf(areStated: readonly boolean[]): string {
  const [stated, recorded] = ["the date that its author states", "the time when it was recorded"];
  let date = `${stated}, or else at ${recorded}`;
  if (!areStated.includes(false)) date = stated;
  if (!areStated.includes(true)) date = recorded;
  return `Each dot is one value that was written, at ${date}.`;
}
