/** The words for the entries of a case's timeline. */

import { clone } from "@bufbuild/protobuf";
import { partition } from "../core/names.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import type { Applied, TimelineEntry } from "../verify/case-result.js";
import type { Dated } from "../verify/claims/timeline.js";
import { moment } from "./formats.js";
import { done } from "./operations.js";
import { listing, name, names, partPhrase, plural, some, value } from "./phrases.js";
import { correctionPhrase } from "./totals.js";

const TEXT_CHARACTERS_MAX = 240;
const MINUTE_US = 60_000_000n;
const PROMPT_US = 10n * MINUTE_US;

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

/** Returns an entry's sentence for a summary, which only points to a text that is long. */
export function briefSentence(entry: TimelineEntry): string {
  const text = textOf(entry);
  const pointer = `the ${entry.kind} by ${some(entry.authors.map(name), 2)} is in the details`;
  return withText(entry, text.length > TEXT_CHARACTERS_MAX ? pointer : text).sentence;
}

function withText(entry: TimelineEntry, text: string): EntryDescription {
  const remarks = [...remarksOn(entry)];
  const dated = isPrompt(entry.timeUs, entry.blockTimeUs)
    ? `On ${moment(entry.timeUs)} ${text}.`
    : `Dated ${moment(entry.timeUs)}: ${text} (recorded on ${moment(entry.blockTimeUs)}).`;
  return { text, remarks, sentence: [dated, ...remarks].join(" ") };
}

/** Returns whether something reached the ledger so close to its date that it needs no second one. */
export function isPrompt(timeUs: bigint, blockTimeUs: bigint): boolean {
  return timeUs - blockTimeUs <= PROMPT_US && blockTimeUs - timeUs <= PROMPT_US;
}

function textOf(entry: TimelineEntry): string {
  const series = partPhrase(entry.twinId, entry.name);
  if ("correction" in entry) {
    return `in ${series}, ${names(entry.authors)} ${correctionPhrase(entry.correction)}`;
  }
  const who = authorPhrase(entry.applied);
  if (entry.kind === "sample") return `${who} recorded ${value(entry.value)} as ${series}`;
  return `${who} ${done(undated(entry.applied.operation))}`;
}

/** Returns the words for who made an operation: keys, a rule, or an approval's parties. */
export function authorPhrase({ authors, effect }: Pick<Applied, "authors" | "effect">): string {
  if (!effect) return names(authors);
  if (effect.approval) return `${names(authors)}, by approval ${effect.approval},`;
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

/** Yields the sentences on what `compareDates` found. */
export function* orderRemarks(entry: Dated): Generator<string> {
  const alarm = entry.afterAlarm;
  if (alarm) {
    let order = alarm.height < entry.height ? "first" : "LATER";
    if (alarm.height === entry.height) order = "in the same block";
    const later = duration(entry.timeUs - alarm.timeUs);
    yield `That is ${later} after the alarm ${name(alarm.name)}, which was recorded ${order}.`;
  }
  if (entry.late) yield "It reached the ledger LATER than an entry with a later date.";
}

function* remarksOn(entry: TimelineEntry): Generator<string> {
  const sample = entry.kind === "sample" ? entry : undefined;
  yield* orderRemarks(entry);
  if (sample?.corrected) yield "Samples of that period were CORRECTED, perhaps this one.";
  if (sample?.corrected === null) yield "This file does not show whether it was corrected.";
}

function duration(spanUs: bigint): string {
  const minutes = spanUs / MINUTE_US;
  const days = minutes / 1_440n;
  const parts = { day: days, hour: (minutes / 60n) % 24n, minute: days ? 0n : minutes % 60n };
  const phrases = Object.entries(parts).flatMap(([unit, n]) => (n ? [plural(n, unit)] : []));
  return listing(phrases) || "less than a minute";
}
