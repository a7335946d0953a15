/**
 * The timeline of a case: its checked operations and corrections, in the order of their dates.
 *
 * An entry's date is its author's word, and its block is the ledger's. A warning can be dated back,
 * so an alarm or a sample says when it reached the ledger after one of its twin with a later date.
 */

import { natural } from "../../core/bytes.js";
import type { CanonicalValue } from "../../core/canonical.js";
import { fail } from "../../core/errors.js";
import { fromWire } from "../../core/values.js";
import type { Batch } from "../../v1/telemetry_pb.js";
import type {
  Applied,
  CaseState,
  CorrectionEntry,
  OperationEntry,
  TimelineEntry,
} from "../case-result.js";
import type { ProvenTotals, Totals } from "../result.js";

/** An operation with more samples is one entry. */
const SAMPLES_LISTED_MAX = 20;
const KINDS = new Map<string, OperationEntry["kind"]>([
  ["EVENT_RAISED", "alarm"],
  ["ALARM_CLOSED", "closing"],
  ["TWIN_CREATED", "creation"],
  ["TWIN_TRANSFERRED", "transfer"],
  ["TWIN_RETIRED", "retirement"],
  ["RELATED", "relationship"],
  ["UNRELATED", "relationship"],
  ["SAMPLES_CORRECTED", "correction"],
]);

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };
type Draft = Mutable<TimelineEntry>;

/** Returns the entries about the twins that the states show, and those of the corrections. */
export function timelineOf(
  operations: readonly Applied[],
  states: readonly CaseState[],
  series: readonly ProvenTotals[],
): TimelineEntry[] {
  const ids = new Set(states.flatMap(({ twins }) => twins.map(({ twin }) => twin.id)));
  const periods = new Map(series.map((it) => [`${it.twinId} ${it.series}`, it.periods]));
  const countedUpTo = states.at(-1)?.header.height ?? 0n;
  const entries = operations
    .filter(({ event }) => event.version && ids.has(event.subject))
    .flatMap(entriesOf);
  for (const entry of entries) {
    if (entry.kind !== "sample" || entry.height > countedUpTo) continue;
    const period = periodAt(periods.get(`${entry.twinId} ${entry.name}`) ?? [], entry.timeUs);
    if (period) entry.corrected = period.corrections !== 0n;
  }
  const timeline = [...entries, ...series.flatMap(correctionsOf)].sort(
    (one, other) => natural(one.timeUs, other.timeUs) || natural(one.height, other.height),
  );
  compareDates(timeline);
  return timeline;
}

function entriesOf(applied: Applied): Draft[] {
  const { header, event, authors } = applied;
  const { kind } = applied.operation;
  const observedAtUs = kind.value && "observedAtUs" in kind.value ? kind.value.observedAtUs : null;
  const entry = {
    twinId: event.subject,
    name: kind.case === "raiseEvent" ? kind.value.name : "",
    timeUs: observedAtUs ?? header.timeUs,
    height: header.height,
    blockTimeUs: header.timeUs,
    authors,
    late: false,
    applied,
  };
  const batches = kind.case === "record" ? kind.value.batches : [];
  const count = batches.reduce((sum, { timesUs }) => sum + timesUs.length, 0);
  if (!count || count > SAMPLES_LISTED_MAX) {
    return [{ ...entry, kind: KINDS.get(event.kind) ?? "change" }];
  }
  const sample = { ...entry, kind: "sample", corrected: null, afterAlarm: null } as const;
  return batches.flatMap((batch) => samplesOf(batch).map((each) => ({ ...sample, ...each })));
}

function samplesOf({ series, timesUs, doubles, ints, values }: Batch) {
  const contents: CanonicalValue[] = [...doubles, ...ints, ...values.map((it) => fromWire(it))];
  if (contents.length !== timesUs.length || !doubles.every(Number.isFinite)) fail("BAD_BATCH");
  return timesUs.map((timeUs, index) => ({ name: series, timeUs, value: contents[index] ?? null }));
}

/** Searches by halves, because a file can have many samples and many periods. */
function periodAt(periods: readonly Totals[], timeUs: bigint): Totals | undefined {
  let [low, high] = [0, periods.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const period = periods[middle];
    if (!period || timeUs < period.fromUs) high = middle;
    else if (timeUs >= period.toUs) low = middle + 1;
    else return period;
  }
  return undefined;
}

function correctionsOf({ twinId, series, corrections }: ProvenTotals): CorrectionEntry[] {
  return corrections.map((correction) => {
    const { blockTimeUs, height, authors } = correction.origin;
    const dates = { timeUs: blockTimeUs, height, blockTimeUs, late: false };
    return { kind: "correction", twinId, name: series, ...dates, authors, correction };
  });
}

/** The parts of an entry that say whether its date fits the order of recording. */
export interface Dated extends Pick<TimelineEntry, "twinId" | "name" | "timeUs" | "height"> {
  readonly kind: string;
  late: boolean;
  afterAlarm?: Dated | null;
}

/** Sets `late` and `afterAlarm` in entries that are sorted by date. */
export function compareDates(timeline: readonly Dated[]): void {
  const compared = timeline.filter(({ kind }) => kind === "alarm" || kind === "sample");
  const leastHeights = new Map<string, bigint>();
  for (const entry of compared.toReversed()) {
    entry.late = entry.height > (leastHeights.get(entry.twinId) ?? entry.height);
    if (!entry.late) leastHeights.set(entry.twinId, entry.height);
  }
  const alarms = new Map<string, Dated>();
  for (const entry of compared) {
    if (entry.kind === "alarm") alarms.set(entry.twinId, entry);
    if (entry.kind !== "sample") continue;
    entry.afterAlarm = alarms.get(entry.twinId) ?? null;
    alarms.delete(entry.twinId);
  }
}
