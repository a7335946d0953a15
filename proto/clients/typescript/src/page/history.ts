/** Derives the timeline and the series of a twin from its verified updates. */

import { equal, natural } from "../core/bytes.js";
import { type CanonicalValue, encode, isNumber } from "../core/canonical.js";
import { attempt } from "../core/errors.js";
import { fromWire } from "../core/values.js";
import { type Operation, type PropertyChange, Section } from "../v1/operation_pb.js";
import type { Batch, CorrectSamples } from "../v1/telemetry_pb.js";
import type { Dated } from "../verify/case-result.js";
import { ordered } from "../verify/claims/ordering.js";
import { particulars } from "../verify/claims/timeline.js";
import type { Update } from "../verify/ledger-types.js";
import type { CheckedHistory } from "../verify/result.js";
import { undated } from "../wording/case.js";
import { describeOperation, say, sentences } from "../wording/catalogue.js";
import { plural, value } from "../wording/phrases.js";
import { companiesOf, dateOf, type Entry, type OverTime } from "./report.js";
import { datesOf, ofPoints, type Point, RARE } from "./series.js";

const NOT_IN_THE_FILE = "whose content is not in this file: perhaps alarms or corrections.";
const KINDS: Partial<Record<Operation["kind"]["case"] & string, Entry["kind"]>> = {
  raiseEvent: "alarm",
  closeAlarm: "closing",
  relate: "link",
  unrelate: "removal",
  transferTwin: "transfer",
  retireTwin: "retirement",
  correctSamples: "correction",
};

interface Written extends Point {
  readonly update: Update;
}

interface Sample extends Written {
  readonly isCorrected: boolean;
}

export function ofHistory({ twin, updates }: CheckedHistory): OverTime {
  const samples = [...samplesOf(updates)];
  const rare = new Map(samples.filter(([, each]) => each.length <= RARE));
  const properties = [...propertiesOf(twin.id, updates)];
  // No chart can show a status that became "failed".
  const changesOfState = new Set(
    properties
      .flatMap(([, points]) => (points.length <= RARE ? points : []))
      .filter(({ value, update }) => update.version > 1n && value !== null && !isNumber(value))
      .map(({ update }) => update),
  );
  const pruned = updates.filter(({ operation }) => !operation).length;
  const readings = "Each dot is one reading, as corrected, at the date that its author states.";
  const isStated = ({ update }: Written) => statedUs(update) !== null;
  return {
    timeline: withOrder(twin.id, [
      ...updates.flatMap((each) => entryOf(each, changesOfState.has(each) ? "value" : "other")),
      ...samples.flatMap(([series, some]) =>
        rare.has(series)
          ? some.map((each) => sampleEntry(twin.id, series, each))
          : latestOfEachBlock(some).map((each) => unlistedSample(series, each)),
      ),
    ]),
    series: [
      ...samples
        .filter(([series]) => !rare.has(series))
        .flatMap(([series, some]) => ofPoints(say("part", twin.id, series), some, readings)),
      ...properties
        .filter(([, points]) => points.length > 1)
        .flatMap(([title, points]) => ofPoints(title, points, datesOf(points.map(isStated)))),
    ].sort((one, other) => natural(other.marks.length, one.marks.length)),
    omissions: pruned ? [`${plural(pruned, "change")}, ${NOT_IN_THE_FILE}`] : [],
  };
}

/** Something whose date is compared with the others. A chart's samples have no entry. */
interface Compared extends Omit<Dated, "twinId"> {
  readonly entry?: Entry;
}

/** Adds the remarks of a case's timeline on what followed an alarm, and on what was dated back. */
function withOrder(twinId: string, compared: readonly Compared[]): Entry[] {
  const timeline = ordered(
    compared
      .map((each) => ({ ...each, twinId }))
      .sort((one, other) => natural(one.timeUs, other.timeUs) || natural(one.height, other.height)),
  );
  return timeline.flatMap(({ entry, ...order }) => {
    if (!entry) return [];
    const kind = entry.kind === "other" && order.afterAlarms.length ? "value" : entry.kind;
    return { ...entry, kind, remarks: [...sentences("remarks", order), ...entry.remarks] };
  });
}

function latestOfEachBlock(samples: readonly Sample[]): Sample[] {
  const latest = new Map<bigint, Sample>();
  for (const each of samples) {
    const { height } = each.update;
    if (each.timeUs >= (latest.get(height) ?? each).timeUs) latest.set(height, each);
  }
  return [...latest.values()];
}

function unlistedSample(series: string, { timeUs, update }: Sample): Compared {
  return { kind: "sample", name: series, timeUs, height: update.height };
}

function statedUs({ operation }: Update): bigint | null {
  const message = operation?.kind.value;
  return (message && "observedAtUs" in message ? message.observedAtUs : null) ?? null;
}

function origin({ transaction, effect, blockTimeUs, height }: Update) {
  const authors = (effect ?? transaction)?.authors ?? [];
  const who = say("author", authors, effect);
  return { who, companies: companiesOf(authors), recordedUs: blockTimeUs, height };
}

function entryOf(update: Update, otherwise: Entry["kind"]): Compared[] {
  const { operation, height } = update;
  if (!operation?.kind.case || operation.kind.case === "record") return [];
  const { who, ...rest } = origin(update);
  const own = particulars(operation);
  const entry = {
    ...rest,
    kind: KINDS[operation.kind.case] ?? otherwise,
    statedUs: statedUs(update),
    name: own.name,
    text: `${who} ${describeOperation(undated(operation))}`,
    remarks: [],
  };
  let kind: string = KINDS[operation.kind.case] ?? (update.version === 1n ? "creation" : "change");
  if (own.link) kind = "relationship";
  if (own.isStatus !== undefined) kind = "value";
  return [{ ...own, kind, timeUs: dateOf(entry), height, entry }];
}

function sampleEntry(twinId: string, series: string, sample: Sample): Compared {
  const { who, ...rest } = origin(sample.update);
  const entry: Entry = {
    ...rest,
    kind: "sample",
    statedUs: sample.timeUs,
    name: series,
    text: `${who} recorded ${value(sample.value)} as ${say("part", twinId, series)}`,
    remarks: sample.isCorrected ? ["That is its value after a CORRECTION."] : [],
  };
  return { ...unlistedSample(series, sample), entry };
}

/** Returns the samples of each series, as corrected. */
function samplesOf(updates: readonly Update[]): Map<string, Sample[]> {
  const bySeries = new Map<string, Map<bigint, Sample[]>>();
  for (const update of updates) {
    const kind = update.operation?.kind;
    if (kind?.case === "correctSamples")
      correct(bySeries.get(kind.value.series), kind.value, update);
    for (const batch of kind?.case === "record" ? kind.value.batches : []) {
      const byTime = bySeries.get(batch.series) ?? new Map<bigint, Sample[]>();
      bySeries.set(batch.series, byTime);
      for (const point of pointsOf(batch)) {
        const sample = { ...point, update, isCorrected: false };
        if (!byTime.get(point.timeUs)?.push(sample)) byTime.set(point.timeUs, [sample]);
      }
    }
  }
  return new Map([...bySeries].map(([series, byTime]) => [series, [...byTime.values()].flat()]));
}

function pointsOf({ timesUs, doubles, ints, values }: Batch): Point[] {
  const contents = [...doubles, ...ints, ...values.map(readable)];
  return timesUs.map((timeUs, index) => ({ timeUs, value: contents[index] ?? null }));
}

/** As on the ledger, a change takes the first such sample that no earlier change has taken. */
function correct(
  byTime: Map<bigint, Sample[]> | undefined,
  { changes }: CorrectSamples,
  update: Update,
): void {
  for (const { timeUs, oldValue, change } of changes) {
    const [samples = [], old] = [byTime?.get(timeUs), readable(oldValue)];
    const index = samples.findIndex((it) => it.update !== update && isSame(it.value, old));
    if (index < 0) continue; // it was recorded by an update that is left out
    if (change.case !== "newValue") samples.splice(index, 1);
    else samples[index] = { timeUs, value: readable(change.value), update, isCorrected: true };
  }
}

function isSame(one: CanonicalValue, other: CanonicalValue): boolean {
  if (isNumber(one) && isNumber(other)) return natural(one, other) === 0;
  return equal(encode(one), encode(other));
}

function readable(wire: Parameters<typeof fromWire>[0]): CanonicalValue {
  return attempt(() => fromWire(wire)) ?? null;
}

/** Returns the values that each property was given, by its title. An unknown one is null. */
function propertiesOf(twinId: string, updates: readonly Update[]): Map<string, Written[]> {
  const written = new Map<string, Written[]>();
  const current = new Map<string, CanonicalValue>();
  // After an update that is left out, a sum is unknown until the property is set again.
  let absent: CanonicalValue = 0n;
  for (const update of updates) {
    const kind = update.operation?.kind;
    if (!kind) {
      current.clear();
      absent = null;
    }
    const isWrite =
      kind?.case === "createTwin" || kind?.case === "updateTwin" || kind?.case === "migrateTwin";
    for (const each of isWrite ? kind.value.changes : []) {
      const section = each.section === Section.DESIRED ? "desired" : "reported";
      const title = say("property", twinId, each.path, section);
      const content = after(each, current.has(title) ? current.get(title) : absent);
      current.set(title, content);
      if (each.change.case === "delete") continue;
      const point = { timeUs: statedUs(update) ?? update.blockTimeUs, value: content, update };
      if (!written.get(title)?.push(point)) written.set(title, [point]);
    }
  }
  return written;
}

/** A deleted property counts as 0 in a later sum. */
function after({ change }: PropertyChange, before: CanonicalValue | undefined): CanonicalValue {
  if (change.case === "delete") return 0n;
  const amount = readable(change.value);
  if (change.case !== "increment") return amount;
  if (typeof before === "bigint" && typeof amount === "bigint") return before + amount;
  return isNumber(before) && isNumber(amount) ? Number(before) + Number(amount) : null;
}
