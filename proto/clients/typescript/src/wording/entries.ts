/** The words for the entries of a case's timeline, and the choice of those that a summary has. */

import { clone } from "@bufbuild/protobuf";
import { natural } from "../core/bytes.js";
import { isRuleVersion, partition } from "../core/names.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import type { Applied, Dated, LeafEntry, Ordering, TimelineEntry } from "../verify/case-result.js";
import { day, moment } from "./formats.js";
import { done } from "./operations.js";
import {
  grouping,
  linkPhrase,
  listing,
  name,
  names,
  partPhrase,
  plural,
  propertyPhrase,
  some,
  value,
} from "./phrases.js";
import { correctionPhrase } from "./totals.js";

const ENTRIES_MAX = 5;
const ALARM_NAMES_MAX = 3;
const TEXT_CHARACTERS_MAX = 240;
const MINUTE_US = 60_000_000n;
const DAY_US = 1_440n * MINUTE_US;
const TWO_YEARS_DAYS = 731n;

/** The meaning of an entry. As in a `Description`, insert its texts as text and never as HTML. */
export interface EntryDescription {
  /** Who did what, without a date or a full stop. */
  readonly text: string;
  /** The sentences that must accompany it. */
  readonly remarks: readonly string[];
  /** Its dates, its text and its remarks. */
  readonly sentence: string;
}

/** Returns the words for an entry of a case's timeline. */
export function describeEntry(entry: TimelineEntry): EntryDescription {
  return withText(entry, textOf(entry));
}

/** Yields the entries that weigh most, by date, so that none is hidden by a repeating alarm. */
export function* timelineSummary(timeline: readonly TimelineEntry[]): Generator<string> {
  const newestFirst = timeline.toReversed();
  const alarms = newestFirst.filter(({ kind }) => kind === "alarm");
  const byName = [...grouping(alarms, (alarm) => alarm.name).values()];
  const hasOutcome = timeline.some(isOutcome);
  const sinceLastAlarm = timeline.slice(timeline.findLastIndex(({ kind }) => kind === "alarm") + 1);
  const ranked = new Set([
    ...byName.slice(0, ALARM_NAMES_MAX).flatMap((same) => same.slice(0, 1)),
    // A failure comes first, and its repair afterwards.
    ...sinceLastAlarm.filter(isOutcome).slice(0, 1),
    ...newestFirst.filter(
      (it) => ["closing", "transfer", "retirement"].includes(it.kind) || isOutcome(it),
    ),
    ...alarms,
    ...newestFirst.filter((it) => it.kind === "sample" || (it.afterAlarms.length && !hasOutcome)),
  ]);
  const weightiest = new Set([...ranked].slice(0, ENTRIES_MAX));
  const chosen = timeline.filter((entry) => weightiest.has(entry));
  const afterwards = recordedAfterwards(chosen);
  for (const entry of chosen) {
    const text = textOf(entry);
    const pointer = `the ${entry.kind} by ${some(entry.authors.map(name), 2)} is in the details`;
    yield withText(entry, text.length > TEXT_CHARACTERS_MAX ? pointer : text, !afterwards).sentence;
  }
  if (afterwards) yield afterwards;
  if (ranked.size > ENTRIES_MAX) {
    const more = plural(timeline.length - ENTRIES_MAX, "more entry", "more entries");
    const omitted = alarms.filter((alarm) => !weightiest.has(alarm));
    yield `Its timeline has ${more}, with ${plural(omitted.length, "alarm")}.`;
  }
}

/** Returns whether an entry may well be what an alarm warned of. */
function isOutcome({ kind, afterAlarms, isStatus }: TimelineEntry): boolean {
  return afterAlarms.length > 0 && (kind === "sample" || !!isStatus);
}

/** Returns one sentence for several entries that were all recorded long after the last date. */
function recordedAfterwards(entries: readonly TimelineEntry[]): string {
  const dated = entries.filter(({ timeUs, blockTimeUs }) => !isPrompt(timeUs, blockTimeUs));
  const [firstUs = 0n, ...others] = dated.map((each) => each.blockTimeUs).sort(natural);
  const [lastUs, gapUs] = [others.at(-1), firstUs - (dated.at(-1)?.timeUs ?? 0n)];
  if (lastUs === undefined || gapUs < DAY_US) return "";
  const [first, last] = [day(firstUs), day(lastUs)];
  const days = first === last ? `on ${first}` : `from ${first} to ${last}`;
  return `The dated entries above were recorded only ${days}, ${duration(gapUs)} after the last of their dates. Those dates are their authors' word.`;
}

function withText(entry: TimelineEntry, text: string, withRecording = true): EntryDescription {
  const remarks = [...remarksOn(entry)];
  const recorded = withRecording ? ` (recorded on ${moment(entry.blockTimeUs)})` : "";
  const dated = isPrompt(entry.timeUs, entry.blockTimeUs)
    ? `On ${moment(entry.timeUs)} ${text}.`
    : `Dated ${moment(entry.timeUs)}: ${text}${recorded}.`;
  return { text, remarks, sentence: [dated, ...remarks].join(" ") };
}

/** Returns whether a date reads exactly as the time of recording does. */
export function isPrompt(timeUs: bigint, blockTimeUs: bigint): boolean {
  return moment(timeUs) === moment(blockTimeUs);
}

function leafText({ twinId, leaf, authors }: LeafEntry): string {
  const who = authorPhrase({ authors, effect: null });
  if (leaf.kind === "relationship") {
    return `${who} added a ${linkPhrase(twinId, leaf.name, leaf.target)}`;
  }
  const target = propertyPhrase(twinId, leaf.path, leaf.section === "desired");
  return `${who} set ${target} to ${value(leaf.value)}`;
}

function textOf(entry: TimelineEntry): string {
  if ("leaf" in entry) return leafText(entry);
  const series = partPhrase(entry.twinId, entry.name);
  if ("correction" in entry) {
    return `in ${series}, ${names(entry.authors)} ${correctionPhrase(entry.correction)}`;
  }
  const who = authorPhrase(entry.applied);
  if (entry.kind === "sample") return `${who} recorded ${value(entry.value)} as ${series}`;
  return `${who} ${done(undated(entry.applied.operation))}`;
}

/** Returns the words for who made something: keys, a rule, or an approval's parties. */
export function authorPhrase({ authors, effect }: Pick<Applied, "authors" | "effect">): string {
  if (effect?.approval) return `${names(authors)}, by approval ${effect.approval},`;
  if (!isRuleVersion(authors[0] ?? "")) return names(authors);
  const [company] = partition(authors[0] ?? "", "/");
  return `the rule ${names(authors)} of the company ${name(company)}`;
}

/** The entry's date already says when it was observed. */
export function undated(operation: Operation): Operation {
  const copy = clone(OperationSchema, operation);
  if (copy.kind.value && "observedAtUs" in copy.kind.value)
    copy.kind.value.observedAtUs = undefined;
  return copy;
}

/** Yields the sentences on how an entry's date fits the order of recording. */
export function* orderRemarks(entry: Dated & Ordering): Generator<string> {
  if (entry.afterAlarms.length) yield sinceAlarms(entry, entry.afterAlarms);
  const other = entry.laterThan;
  if (other) {
    const order = other.height < entry.height ? "LATER than" : "only TOGETHER with";
    yield `It was recorded ${order} ${noun(other)}, which is dated ${duration(other.timeUs - entry.timeUs)} after it.`;
  }
  if (entry.recordedFirst) {
    yield "It was recorded first, before every later-dated entry of the timeline.";
  }
}

function sinceAlarms({ timeUs, height }: Dated, alarms: readonly Dated[]): string {
  const gap = (alarm: Dated) => `${duration(timeUs - alarm.timeUs)} after ${noun(alarm)}`;
  if (alarms.length > 1 && alarms.every((alarm) => alarm.height < height)) {
    return `That is ${alarms.map(gap).join(", and ")}; both were recorded first.`;
  }
  const clauses = alarms.map((alarm) => {
    let order = alarm.height < height ? "first" : "LATER";
    if (alarm.height === height) order = "only TOGETHER with it";
    return `${gap(alarm)}, which was recorded ${order}`;
  });
  return `That is ${clauses.join(", and ")}.`;
}

function noun({ kind, twinId, name: own }: Dated): string {
  switch (kind) {
    case "alarm":
      return `the alarm ${name(own)}`;
    case "sample":
      return `a sample of ${partPhrase(twinId, own)}`;
    case "value":
      return `a change of ${partPhrase(twinId, own)}`;
    case "relationship":
      return `a change of ${name(twinId)}'s links`;
    case "closing":
      return `a closing of ${name(twinId)}'s alarms`;
    default:
      return `the ${kind} of ${name(twinId)}`;
  }
}

function* remarksOn(entry: TimelineEntry): Generator<string> {
  const sample = entry.kind === "sample" ? entry : undefined;
  yield* orderRemarks(entry);
  if (sample?.corrected) yield "Samples of that period were CORRECTED, perhaps this one.";
  if (sample?.corrected === null) yield "This file does not show whether it was corrected.";
}

/** Returns `10 hours and 15 minutes`, rounded down to two units. */
export function duration(spanUs: bigint): string {
  const minutes = spanUs / MINUTE_US;
  const days = minutes / 1_440n;
  if (days >= TWO_YEARS_DAYS) return `over ${plural((days * 2n) / TWO_YEARS_DAYS, "year")}`;
  const parts = { day: days, hour: (minutes / 60n) % 24n, minute: days ? 0n : minutes % 60n };
  const phrases = Object.entries(parts).flatMap(([unit, n]) => (n ? [plural(n, unit)] : []));
  return listing(phrases) || "less than a minute";
}
