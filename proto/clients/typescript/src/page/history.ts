/** Derives the timeline and the series of a twin from its verified updates. */

import { equal, natural } from "../core/bytes.js";
import { type CanonicalValue, encode } from "../core/canonical.js";
import { attempt } from "../core/errors.js";
import { memberOf } from "../core/names.js";
import { fromWire } from "../core/values.js";
import { type Operation, type PropertyChange, Section } from "../v1/operation_pb.js";
import type { Batch, CorrectSamples } from "../v1/telemetry_pb.js";
import type { CheckedHistory, Update } from "../verify/result.js";
import { done } from "../wording/operations.js";
import { name, names, partPhrase, plural, propertyPhrase, value } from "../wording/phrases.js";
import type { Course, Entry } from "./report.js";
import { ofPoints, type Point } from "./series.js";

/** A series with no more samples, such as a log of incidents, is listed instead of drawn. */
const RARE = 8;
const KINDS: Partial<Record<Operation["kind"]["case"] & string, Entry["kind"]>> = {
  raiseEvent: "alarm",
  closeAlarm: "closing",
  transferTwin: "transfer",
  retireTwin: "retirement",
  correctSamples: "correction",
};

interface Sample extends Point {
  readonly update: Update;
  readonly isCorrected: boolean;
}

export function ofHistory({ twin, updates }: CheckedHistory): Course {
  const samples = [...samplesOf(updates)];
  const rare = new Map(samples.filter(([, each]) => each.length <= RARE));
  const pruned = updates.filter(({ operation }) => !operation).length;
  const dotIsReading =
    "Each dot is one reading, after corrections, at the date that its author states.";
  return {
    timeline: [
      ...updates.flatMap(entryOf),
      ...[...rare].flatMap(([series, some]) => some.map((it) => sampleEntry(twin.id, series, it))),
    ],
    series: [
      ...samples
        .filter(([series]) => !rare.has(series))
        .flatMap(([series, some]) => ofPoints(partPhrase(twin.id, series), some, dotIsReading)),
      ...[...propertiesOf(twin.id, updates)]
        .filter(([, points]) => points.length > 1)
        .flatMap(([title, points]) => ofPoints(title, points, datesOf(points))),
    ].sort((one, other) => natural(other.marks.length, one.marks.length)),
    omissions: pruned
      ? [
          `${plural(pruned, "change")}, whose content is not in this file: perhaps alarms or corrections.`,
        ]
      : [],
  };
}

function statedUs({ operation }: Update): bigint | null {
  const message = operation?.kind.value;
  return (message && "observedAtUs" in message ? message.observedAtUs : null) ?? null;
}

function origin(update: Update) {
  const { transaction, effect, blockTimeUs, height } = update;
  const authors = (effect ?? transaction)?.authors ?? [];
  let who = names(authors);
  if (effect) who = effect.approval ? `${who}, by approval ${effect.approval},` : `the rule ${who}`;
  const companies = [...new Set(authors.map(memberOf))].map(name);
  return { who, companies, recordedUs: blockTimeUs, height };
}

function entryOf(update: Update): Entry[] {
  const kind = update.operation?.kind;
  if (!update.operation || !kind?.case || kind.case === "record") return [];
  const { who, ...rest } = origin(update);
  // The entry's own date says it.
  const undated = {
    ...update.operation,
    kind: { ...kind, value: { ...kind.value, observedAtUs: undefined } },
  };
  return [
    {
      ...rest,
      kind: KINDS[kind.case] ?? "other",
      statedUs: statedUs(update),
      name: kind.case === "raiseEvent" ? name(kind.value.name) : "",
      text: `${who} ${done(undated as Operation)}`,
      remarks: [],
    },
  ];
}

function sampleEntry(twinId: string, series: string, sample: Sample): Entry {
  const { who, ...rest } = origin(sample.update);
  return {
    ...rest,
    kind: "sample",
    statedUs: sample.timeUs,
    name: name(series),
    text: `${who} recorded ${value(sample.value)} as ${partPhrase(twinId, series)}`,
    remarks: sample.isCorrected ? ["That is its value after a CORRECTION."] : [],
  };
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

function isNumber(content: CanonicalValue | undefined): content is number | bigint {
  return typeof content === "number" || typeof content === "bigint";
}

function readable(wire: Parameters<typeof fromWire>[0]): CanonicalValue {
  return attempt(() => fromWire(wire)) ?? null;
}

interface Written extends Point {
  readonly isStated: boolean;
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
      const title = propertyPhrase(twinId, each.path, each.section === Section.DESIRED);
      const content = after(each, current.has(title) ? current.get(title) : absent);
      current.set(title, content);
      if (each.change.case === "delete") continue;
      const stated = statedUs(update);
      const point = {
        timeUs: stated ?? update.blockTimeUs,
        value: content,
        isStated: stated !== null,
      };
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

/** Returns the caption for a property's values. */
export function datesOf(points: readonly Pick<Written, "isStated">[]): string {
  const [stated, recorded] = ["the date that its author states", "the time when it was recorded"];
  let date = `${stated}, or else at ${recorded}`;
  if (points.every((it) => it.isStated)) date = stated;
  if (!points.some((it) => it.isStated)) date = recorded;
  return `Each dot is one value that was written, at ${date}.`;
}
