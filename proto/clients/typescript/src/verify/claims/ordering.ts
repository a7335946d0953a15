/**
 * Compares the dates of a timeline's entries with the order in which they were recorded.
 *
 * A date is its author's word, and a block is the ledger's. Anything may record a failure, so entries
 * of all kinds are compared, and no gap is too small. An alarm is compared with the entries of every
 * twin, because the failure may be a part's; any other entry with those of its own twin.
 */

import { natural } from "../../core/bytes.js";
import { isRuleVersion } from "../../core/names.js";
import type { Dated, Ordering } from "../case-result.js";

/** Returns entries that are sorted by date, each with how its date fits the order of recording. */
export function ordered<T extends Dated & { readonly authors?: readonly string[] }>(
  timeline: readonly T[],
): (T & Ordering)[] {
  const late = lateOnes(timeline);
  // A logger may be read on arrival, so no rule is late for following a creation or a sale.
  const isExcuse = ({ kind }: T) => kind === "creation" || kind === "transfer";
  const unexcused = lateOnes(timeline.filter((it) => !isExcuse(it)));
  const isOfRule = (it: T) => !isExcuse(it) && it.authors?.some(isRuleVersion);
  const consequences = consequencesOf(timeline);
  const lastUs = timeline.at(-1)?.timeUs ?? 0n;
  return timeline.map((entry) => ({
    ...entry,
    laterThan: (isOfRule(entry) ? unexcused : late).get(entry) ?? null,
    recordedFirst: entry.kind === "alarm" && !late.has(entry) && entry.timeUs < lastUs,
    afterAlarms: consequences.get(entry) ?? [],
  }));
}

/** Finds the latest-dated entry of an earlier block; for an alarm, else that of its own block. */
function lateOnes(timeline: readonly Dated[]): Map<Dated, Dated> {
  const blocks = new Map<bigint, Dated[]>();
  for (const entry of timeline.toSorted((one, other) => natural(one.height, other.height))) {
    if (!blocks.get(entry.height)?.push(entry)) blocks.set(entry.height, [entry]);
  }
  const late = new Map<Dated, Dated>();
  const ofTwins = new Map<string, Dated>();
  let earlier: Dated | undefined;
  for (const block of blocks.values()) {
    const latest = block.reduce(later);
    for (const entry of block) {
      const rivals = entry.kind === "alarm" ? [earlier, latest] : [ofTwins.get(entry.twinId)];
      const rival = rivals.find((each) => each && each.timeUs > entry.timeUs);
      if (rival) late.set(entry, rival);
    }
    earlier = later(earlier ?? latest, latest);
    for (const entry of block) {
      ofTwins.set(entry.twinId, later(ofTwins.get(entry.twinId) ?? entry, entry));
    }
  }
  return late;
}

/** Of entries with one date, an alarm or a status is the one to name. */
function later(one: Dated, other: Dated): Dated {
  const weight = ({ kind, isStatus }: Dated) => Number(kind === "alarm" || !!isStatus);
  return (natural(other.timeUs, one.timeUs) || weight(other) - weight(one)) > 0 ? other : one;
}

/** Finds the first and the last alarm since the previous entry of a series or a property. */
function consequencesOf(timeline: readonly Dated[]): Map<Dated, Dated[]> {
  const consequences = new Map<Dated, Dated[]>();
  const twins = new Map<string, { alarms: Dated[]; end: number; passed: Map<string, number> }>();
  for (const entry of timeline) {
    const own = twins.get(entry.twinId) ?? {
      alarms: [],
      end: 0,
      passed: new Map<string, number>(),
    };
    twins.set(entry.twinId, own);
    const { alarms, passed } = own;
    if (entry.kind === "alarm") alarms.push(entry);
    if (entry.kind !== "sample" && entry.kind !== "value") continue;
    while ((alarms[own.end]?.timeUs ?? entry.timeUs) < entry.timeUs) own.end++;
    const key = `${entry.kind} ${entry.name}`;
    const [start, end] = [passed.get(key) ?? 0, own.end];
    passed.set(key, end);
    // Of "degraded" and then "failed", either may be the failure.
    if (start < end || (end && entry.isStatus)) {
      const indexes = new Set([Math.min(start, end - 1), end - 1]);
      consequences.set(
        entry,
        [...indexes].flatMap((index) => alarms[index] ?? []),
      );
    }
  }
  return consequences;
}
