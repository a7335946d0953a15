/**
 * Computes episodes from readings, as a mirror does (docs/alarms.md), and divides them into legs.
 *
 * A value holds until the next reading. A null neither ends an episode nor confirms it.
 */

import { natural } from "../../core/bytes.js";
import { isNumber } from "../../core/canonical.js";
import type { Sample } from "../ledger-types.js";
import { runs } from "../series/tally.js";
import type { Clause, Judge } from "./clause.js";
import type { Episode, Figures, Leg, Share } from "./result.js";

/** A longer time between two readings is a gap, as is one with a null in it. */
export const GAP_US = 900_000_000n;

export const least = (one: bigint, other: bigint) => (one < other ? one : other);
export const greatest = (one: bigint, other: bigint) => (one > other ? one : other);

export function sum(numbers: readonly bigint[]): bigint {
  return numbers.reduce((total, each) => total + each, 0n);
}

export function lengthOf({ startUs, untilUs }: Episode): bigint {
  return untilUs - startUs;
}

export function begun(startUs: bigint, previousUs: bigint | null): Episode {
  const unknown = { peak: null, gaps: [], isCutBefore: false };
  return { startUs, untilUs: startUs, previousUs, isOpen: true, ...unknown };
}

/** Returns the episodes of some readings. At each of `holesUs` others may be missing. */
export function scan(judge: Judge, readings: readonly Sample[], holesUs: readonly bigint[]) {
  const [episodes, holes]: [Episode[], bigint[]] = [[], holesUs.toSorted(natural).reverse()];
  let [current, previousUs, isDropped]: [Episode | null, bigint | null, boolean] = [
    null,
    null,
    false,
  ];
  const reach = (it: Episode, timeUs: bigint) => {
    if (isDropped || timeUs - it.untilUs > GAP_US) it.gaps.push([it.untilUs, timeUs]);
    it.untilUs = timeUs;
  };
  const ordered = readings.toSorted((one, other) => natural(one.timeUs, other.timeUs));
  for (const alike of runs(ordered, (it) => it.timeUs)) {
    const [{ timeUs }] = alike;
    while ((holes.at(-1) ?? Infinity) <= timeUs) {
      holes.pop();
      [current, previousUs] = [null, null];
    }
    const outcomes = alike.map((it) => judge.outcome(it.value));
    if (outcomes.includes("held")) {
      if (current) reach(current, timeUs);
      else {
        current = begun(timeUs, previousUs);
        episodes.push(current);
      }
      const values = alike
        .filter((_, at) => outcomes[at] === "held")
        .map((it) => judge.read(it.value));
      const numbers = values
        .filter(isNumber)
        .map(Number)
        .sort((one, other) => other - one);
      current.peak = worst(judge, [current.peak, ...numbers]);
      isDropped = false;
    } else if (outcomes.includes("false")) {
      if (current) {
        reach(current, timeUs);
        current.isOpen = false;
      }
      [current, previousUs] = [null, timeUs];
    } else isDropped = true;
  }
  return episodes;
}

/** Returns the first worst of some values. Without a judge only a single one is comparable. */
export function worst(judge: Judge | null, peaks: readonly (number | null)[]): number | null {
  const [first = null, ...others] = peaks.filter((it) => it !== null);
  if (first === null || !judge) return others.length ? null : first;
  return others.reduce(
    (it, other) => (judge.badness(other) > judge.badness(it) ? other : it),
    first,
  );
}

/** Returns the position of the leg that has a time of the period. */
export function legAt(legs: readonly Leg[], timeUs: bigint): number {
  return legs.findLastIndex((it) => it.fromUs <= timeUs);
}

/** Returns an episode's parts, in order. An episode without length has one. */
export function sharesOf({ startUs, untilUs, gaps }: Episode, legs: readonly Leg[]): Share[] {
  const own = legs.slice(legAt(legs, startUs), legAt(legs, greatest(startUs, untilUs - 1n)) + 1);
  return own.flatMap((leg, at) => {
    const [fromUs, toUs] = [greatest(leg.fromUs, startUs), own[at + 1]?.fromUs ?? untilUs];
    const gapUs = sum(gaps.map(([a, b]) => greatest(least(b, toUs) - greatest(a, fromUs), 0n)));
    return at && fromUs >= toUs ? [] : { leg, fromUs, heldUs: toUs - fromUs, gapUs, isStart: !at };
  });
}

/** Returns the time of each custodian, in the order of their first shares. */
export function custodiansOf(shares: readonly Share[]): Map<string, bigint> {
  const totals = new Map<string, bigint>();
  for (const { leg, heldUs } of shares) {
    totals.set(leg.custodian, (totals.get(leg.custodian) ?? 0n) + heldUs);
  }
  return totals;
}

/** Sorts out the episodes that count. Under `in total` all do. */
export function figuresOf(
  episodes: readonly Episode[],
  { durationUs, inTotal }: Clause,
  judge: Judge | null,
  legs: readonly Leg[],
): Figures {
  const counts = (it: Episode) =>
    inTotal || lengthOf(it) >= durationUs || it.isCutBefore || it.isOpen;
  const excursions = episodes.filter(counts);
  const shares = excursions.flatMap((it) => sharesOf(it, legs));
  const byCustodian = custodiansOf(shares);
  const peak = worst(
    judge,
    excursions.map((it) => it.peak),
  );
  const shorter = episodes.filter((it) => !counts(it));
  return { excursions, shorter, shares, peak, heldUs: sum(excursions.map(lengthOf)), byCustodian };
}
