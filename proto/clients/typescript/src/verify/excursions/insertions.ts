/**
 * Finds an episode among whose readings somebody else may have inserted one.
 *
 * The sender chooses whose recordings a file proves. So wherever the order of recording allows a
 * later insertion, an episode is in doubt unless the file shows its readings to have one author.
 */

import { natural } from "../../core/bytes.js";
import { HOUR_US } from "../claims/totals.js";
import type { Totals } from "../ledger-types.js";
import { countedTotals } from "../series/result.js";
import { greatest, least, sum } from "./episodes.js";
import type { Episode, Readings } from "./result.js";

/** A time that is in doubt, with the authors of the episode and the others, if proven. */
export interface Insertion {
  /**
   * `other end`: other authors recorded the good reading that ends the episode. `others`: the
   * readings around that time have several authors. `late`: readings came after newer ones, and the
   * file does not show whose. `unnamed`: it ends in the last hour, whose order no later one shows,
   * and an author is unknown.
   */
  readonly reason: "other end" | "others" | "late" | "unnamed";
  readonly timeUs: bigint;
  readonly usual: readonly string[];
  readonly others: readonly string[];
}

/** Returns at most one of each episode's private readings, and one of its public ones. */
export function insertions(readings: Readings, episodes: readonly Episode[]): Insertion[] {
  const [ofPrivate, ofPublic] = [privateCheck(readings), publicCheck(readings, episodes)];
  return episodes.flatMap((it) => [...ofPrivate(it), ...ofPublic(it)]);
}

const without = (authors: readonly string[], usual: readonly string[]) =>
  authors.filter((who) => !usual.includes(who));

const hourOf = (timeUs: bigint) => timeUs - (timeUs % HOUR_US);

/** Returns how many of some ascending times are before another. */
function countBefore(timesUs: readonly bigint[], timeUs: bigint): number {
  let [low, high] = [0, timesUs.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((timesUs[middle] ?? timeUs) < timeUs) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Looks for a reading with an author that the episode's first one lacks. A sealed one has none. */
function privateCheck(readings: Readings): (it: Episode) => Insertion[] {
  const signed = (readings.private ? countedTotals(readings.private).samples : [])
    .filter((it) => it.authors.length)
    .sort((one, other) => natural(one.timeUs, other.timeUs));
  const timesUs = signed.map((it) => it.timeUs);
  return ({ startUs, untilUs, isOpen }) => {
    const own = signed.slice(countBefore(timesUs, startUs), countBefore(timesUs, untilUs + 1n));
    const usual = own[0]?.authors ?? [];
    const found = own.flatMap(({ timeUs, authors }): Insertion[] => {
      const others = without(authors, usual);
      return others.length ? [{ reason: "others", timeUs, usual, others }] : [];
    });
    const last = found.at(-1);
    const isEnd = last?.timeUs === untilUs && !isOpen;
    return isEnd ? [{ ...last, reason: "other end" }] : found.slice(0, 1);
  };
}

/** Goes by the order in which the public readings were recorded. */
function publicCheck(readings: Readings, all: readonly Episode[]): (it: Episode) => Insertion[] {
  const hours = new Map(readings.hours.filter((it) => it.count).map((it) => [it.fromUs, it]));
  const count = Number(sum(readings.hours.map((it) => it.count)));
  const timesUs = readings.current.slice(0, count).map((it) => it.timeUs);
  const lateUs = lateHours(hours, timesUs);
  const newestUs = new Map(timesUs.map((it) => [hourOf(it), it]));
  const finalHourUs = [...hours.keys()].at(-1);
  const finalUs = all.map((it) => it.startUs).reduce(greatest, 0n);
  const by = (version: bigint) => readings.recordings.get(version)?.authors ?? [];
  const firsts = [...hours.values()].map((it) => it.firstVersion);
  const usual = by(firsts.reduce(least, firsts[0] ?? 0n));
  /** Whether an hour is all by those who made the period's first recording. */
  const isAllBy = (hour: Totals | undefined) => {
    for (let it = hour?.firstVersion ?? 0n; hour && it <= hour.lastVersion; it++) {
      const isOwn = by(it).length && by(it).every((who) => usual.includes(who));
      if (!isOwn && !readings.otherVersions.has(it)) return false;
    }
    return true;
  };
  return ({ startUs, untilUs, isOpen }) => {
    const [firstUs, lastUs] = [hourOf(startUs), hourOf(untilUs)];
    const [opening, closing] = [hours.get(firstUs), hours.get(lastUs)];
    if (!opening || !closing) return [];
    const [warm, ending] = [by(opening.firstVersion), by(closing.lastVersion)];
    const others = without(ending, warm);
    if (warm.length && others.length) {
      const isLast = newestUs.get(lastUs) === untilUs && !closing.corrections;
      const isEnd = !isOpen && (isLast || closing.firstVersion === closing.lastVersion);
      return [{ reason: isEnd ? "other end" : "others", timeUs: untilUs, usual: warm, others }];
    }
    const doubtedUs = lateUs
      .slice(countBefore(lateUs, firstUs), countBefore(lateUs, lastUs + 1n))
      .findLast((it) => !(ending.length && isAllBy(hours.get(it))));
    const [unusual, nobody] = [without(warm, usual), { usual: [], others: [] }];
    if (doubtedUs !== undefined) {
      return usual.length && unusual.length
        ? [{ reason: "others", timeUs: startUs, usual, others: unusual }]
        : [{ reason: "late", timeUs: doubtedUs, ...nobody }];
    }
    // Nothing was inserted afterwards if its beginning and its end came in one block.
    const first = readings.recordings.get(opening.firstVersion);
    const isAtOnce =
      opening.firstVersion === closing.lastVersion ||
      (first && first.height === readings.recordings.get(closing.lastVersion)?.height);
    const isFinal = startUs === finalUs && !isOpen && lastUs === finalHourUs;
    const isUnnamed = isFinal && !isAtOnce && !(warm.length && ending.length);
    return isUnnamed ? [{ reason: "unnamed", timeUs: untilUs, ...nobody }] : [];
  };
}

/** Returns the beginnings of the hours that got a recording after newer readings had come. */
function lateHours(hours: ReadonlyMap<bigint, Totals>, timesUs: readonly bigint[]): bigint[] {
  const result = new Set<bigint>();
  let [first, newestUs]: [bigint | undefined, bigint] = [undefined, 0n];
  for (const it of [...hours.values()].reverse()) {
    if (first !== undefined && it.lastVersion > first) result.add(it.fromUs);
    first = least(first ?? it.firstVersion, it.firstVersion);
  }
  for (const timeUs of timesUs) {
    const hour = hours.get(hourOf(timeUs));
    if (timeUs < newestUs && hour?.firstVersion !== hour?.lastVersion) result.add(hourOf(timeUs));
    newestUs = greatest(timeUs, newestUs);
  }
  return [...result].sort(natural);
}
