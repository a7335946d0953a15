/**
 * Finds a good reading that ends an episode, and may be by another author than the bad ones.
 *
 * The sender chooses whose recordings a file proves. But the totals show the order of recording in
 * any case, so a reading that came late is named unless its author is shown to be the same.
 */

import { HOUR_US } from "../claims/totals.js";
import type { Totals } from "../result.js";
import { countedTotals } from "../series/result.js";
import { greatest, least, sum } from "./episodes.js";
import type { Episode, Readings } from "./result.js";

/** The end of an episode, which is in doubt. */
export interface Ending {
  readonly timeUs: bigint;
  /** The other authors; empty if readings came late, and the file does not show whose. */
  readonly authors: readonly string[];
  /** Whether they recorded this very reading, and not only some of its hour. */
  readonly isExact: boolean;
}

/** Returns them in the order of the episodes. A sealed private reading has no author. */
export function doubtfulEndings(readings: Readings, episodes: readonly Episode[]): Ending[] {
  const hours = new Map(
    readings.hours.filter((it) => it.count).map((it) => [it.fromUs / HOUR_US, it]),
  );
  const overtaken = overtakenOf(readings);
  const [newest, last] = [new Map<bigint, bigint>(), new Map<bigint, bigint>()];
  const unordered = new Set<bigint>();
  const count = Number(sum(readings.hours.map((it) => it.count)));
  for (const { timeUs } of readings.current.slice(0, count)) {
    const [at, beforeUs] = [timeUs / HOUR_US, newest.get(timeUs / HOUR_US) ?? 0n];
    newest.set(at, greatest(timeUs, beforeUs));
    last.set(at, timeUs);
    if (timeUs < beforeUs) unordered.add(timeUs);
  }
  const ofPrivate = new Map<bigint, string[]>();
  for (const { timeUs, authors } of readings.private
    ? countedTotals(readings.private).samples
    : []) {
    ofPrivate.set(timeUs, [...new Set([...(ofPrivate.get(timeUs) ?? []), ...authors])]);
  }
  const by = (version: bigint) => readings.recordings.get(version)?.authors ?? [];
  const isAllBy = ({ firstVersion, lastVersion }: Totals, authors: readonly string[]) => {
    for (let it = firstVersion; it <= lastVersion; it++) {
      const isOwn = by(it).length && by(it).every((who) => authors.includes(who));
      if (!isOwn && !readings.otherVersions.has(it)) return false;
    }
    return true;
  };
  return episodes.flatMap(({ startUs, untilUs: timeUs, isOpen }): Ending[] => {
    if (!isOpen && ofPrivate.has(timeUs)) {
      const first = ofPrivate.get(startUs) ?? [];
      const own = (ofPrivate.get(timeUs) ?? []).filter((who) => !first.includes(who)).sort();
      return first.length && own.length ? [{ timeUs, authors: own, isExact: true }] : [];
    }
    const [hour, opening] = [hours.get(timeUs / HOUR_US), hours.get(startUs / HOUR_US)];
    if (isOpen || !hour || !opening) return [];
    const spread = hour.lastVersion - hour.firstVersion;
    const isExact = !spread || (last.get(timeUs / HOUR_US) === timeUs && !hour.corrections);
    const [ending, warm] = [by(hour.lastVersion), by(opening.firstVersion)];
    const isKnown = ending.length > 0 && warm.length > 0;
    const authors = ending.filter((who) => !warm.includes(who));
    if (isKnown && authors.length) return [{ timeUs, authors, isExact }];
    const isLate =
      (overtaken.has(hour.fromUs) && !isKnown) ||
      (spread && unordered.has(timeUs) && !(isKnown && (isExact || isAllBy(hour, warm))));
    return isLate ? [{ timeUs, authors: [], isExact: false }] : [];
  });
}

/** Returns the hours that got a recording after a later hour had its first. */
function overtakenOf({ hours }: Readings): Set<bigint> {
  const result = new Set<bigint>();
  let first: bigint | undefined;
  for (const it of hours.toReversed()) {
    if (first !== undefined && it.lastVersion > first) result.add(it.fromUs);
    first = least(first ?? it.firstVersion, it.firstVersion);
  }
  return result;
}
