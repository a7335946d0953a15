/** The words for the entries of a case's timeline, and the choice of those that a summary has. */

import { clone } from "@bufbuild/protobuf";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import type { CheckedCase, TimelineEntry } from "../verify/case-result.js";
import { describeOperation, say, sentences } from "./catalogue.js";

const ENTRIES_MAX = 5;
const ALARM_NAMES_MAX = 3;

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
  const [text, remarks] = [textOf(entry), sentences("remarks", entry)];
  return { text, remarks, sentence: say("entry_sentence", { ...entry, remarks }, text, true) };
}

/** Returns the sentences on what anybody who gets a case's file can read in it. */
export function describeDisclosure(claim: CheckedCase): string[] {
  const records = claim.states.flatMap((state) => state.twins);
  const keys = new Map<string, Set<string>>();
  for (const [id, own] of Map.groupBy(records, ({ twin }) => twin.id)) {
    keys.set(id, new Set(own.flatMap(({ leaves }) => leaves.map((leaf) => leaf.key))));
  }
  return sentences("case_disclosure", claim, keys, claim.operations, claim.receipts);
}

export function caseShape(claim: CheckedCase): object {
  const timeline = claim.timeline.map((entry) => ({ ...entry, ...describeEntry(entry) }));
  const own = timeline.filter(({ twinId }) => twinId === claim.id);
  const ranked = weighty(own);
  const weightiest = ranked.slice(0, ENTRIES_MAX);
  return {
    ...claim,
    timeline,
    ranked,
    chosen: own.filter((entry) => weightiest.includes(entry)),
    custody: claim.custody.map((each) => ({ text: say("custody", claim.id, each) })),
    clauses: new Map(Array.from(claim.clauses, ([rule, it]) => [rule, say("clause", it)])),
    discloses: describeDisclosure(claim),
  };
}

/** Returns entries by their weight, so that none is hidden by a repeating alarm. */
function weighty(timeline: readonly TimelineEntry[]): TimelineEntry[] {
  const newestFirst = timeline.toReversed();
  const alarms = newestFirst.filter(({ kind }) => kind === "alarm");
  const byName = [...Map.groupBy(alarms, (alarm) => alarm.name).values()];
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
  return [...ranked];
}

/** Returns whether an entry may well be what an alarm warned of. */
function isOutcome({ kind, afterAlarms, isStatus }: TimelineEntry): boolean {
  return afterAlarms.length > 0 && (kind === "sample" || !!isStatus);
}

function textOf(entry: TimelineEntry): string {
  const { twinId, name } = entry;
  if ("leaf" in entry) return say("leaf_entry", twinId, entry.leaf);
  if ("correction" in entry) return say("correction_entry", twinId, name, entry.correction);
  const { authors, effect, operation } = entry.applied;
  const who = say("author", authors, effect);
  if (entry.kind === "sample") return say("sample_entry", who, twinId, name, entry.value);
  return `${who} ${describeOperation(undated(operation))}`;
}

/** The entry's date already says when it was observed. */
export function undated(operation: Operation): Operation {
  const copy = clone(OperationSchema, operation);
  if (copy.kind.value && "observedAtUs" in copy.kind.value)
    copy.kind.value.observedAtUs = undefined;
  return copy;
}
