/**
 * The periods of a private series that have other readers, and what they leave of a file's period.
 *
 * At either end they only shorten the period, which the sender chooses anyway.
 */

import { natural } from "../../core/bytes.js";
import type { SeriesBinding } from "../ledger-types.js";
import { DAY_US, gap, lastUs, type Period } from "../series/days.js";
import { collectionOf } from "../series/records.js";
import type { Gap } from "../series/result.js";
import { fields, int, stored } from "../shapes.js";
import { greatest, least } from "./episodes.js";

const DAYS_MAX = 62n;

function within(startUs: bigint, endUs: bigint, period: Period): Period[] {
  const [fromUs, toUs] = [greatest(startUs, period.fromUs), least(endUs, period.toUs)];
  return fromUs < toUs ? [{ fromUs, toUs }] : [];
}

/** Returns the time after its end, for which it took samples until the block that ended it. */
function overhang(it: SeriesBinding, period: Period): Period[] {
  return within(greatest(it.fromUs, it.toUs), lastUs(it) + 1n, period);
}

/** Returns the keys of the days that can show its overhang to be empty; none of too many. */
export function overhangKeys(it: SeriesBinding, period: Period): string[] {
  return overhang(it, period).flatMap(({ fromUs, toUs }) => {
    const [first, collection] = [fromUs / DAY_US, collectionOf(it)];
    const count = (toUs - 1n) / DAY_US + 1n - first;
    const length = it.ended && count <= DAYS_MAX ? Number(count) : 0;
    return Array.from({ length }, (_, at) => `collection-day/${collection}/${first + BigInt(at)}`);
  });
}

/** Returns whether a day had no segment when a binding was ended. */
function isYounger(raw: Uint8Array | null, { ended }: SeriesBinding): boolean {
  return !raw || stored(raw, fields({ firstHeight: int }), "a record").firstHeight > ended;
}

/** Returns periods in the order of time. Those that touch become one. */
export function joined(periods: readonly Period[]): Gap[] {
  const result: { fromUs: bigint; toUs: bigint }[] = [];
  for (const it of periods.toSorted((one, other) => natural(one.fromUs, other.fromUs))) {
    const last = result.at(-1);
    if (last && it.fromUs <= last.toUs) last.toUs = greatest(last.toUs, it.toUs);
    else result.push({ ...it });
  }
  return result.map((it) => gap("private", it, { isMakersWord: true }));
}

/** Returns their own periods, without any overhang. */
export function ownGaps(withheld: readonly SeriesBinding[], period: Period): Gap[] {
  return joined(withheld.flatMap((it) => within(it.fromUs, it.toUs, period)));
}

/** Returns a period without the withheld ones at its ends. It keeps every reading. */
export function shownPeriod(
  withheld: readonly SeriesBinding[],
  period: Period,
  timesUs: readonly bigint[],
): Period {
  let { fromUs, toUs } = period;
  if (timesUs.length) {
    const [firstUs, newestUs] = [timesUs.reduce(least), timesUs.reduce(greatest)];
    for (const it of ownGaps(withheld, period)) {
      if (it.fromUs === period.fromUs && it.toUs <= firstUs) fromUs = it.toUs;
      if (it.toUs === period.toUs && it.fromUs > newestUs) toUs = it.fromUs;
    }
  }
  return { fromUs, toUs };
}

/**
 * Returns the times in which they may have samples, given some records of days.
 *
 * An overhang stays apart, because an episode must be cut where each period begins.
 */
export function withheldGaps(
  withheld: readonly SeriesBinding[],
  period: Period,
  days: ReadonlyMap<string, Uint8Array | null>,
): Gap[] {
  const doubts = withheld.flatMap((it) => {
    if (it.begun === it.ended) return []; // it never had an overhang
    const keys = overhangKeys(it, period);
    const isEmpty = keys.every((key) => days.has(key) && isYounger(days.get(key) ?? null, it));
    return keys.length && isEmpty ? [] : overhang(it, period);
  });
  return [...ownGaps(withheld, period), ...joined(doubts)];
}
