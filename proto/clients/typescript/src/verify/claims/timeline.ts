/**
 * The timeline of a case: its operations, values, links and corrections, in the order of dates.
 *
 * An entry's date is its author's word, and its block is the ledger's: `ordering` compares the two.
 */

import { natural, toHex } from "../../core/bytes.js";
import type { CanonicalValue } from "../../core/canonical.js";
import { fail } from "../../core/errors.js";
import { partition } from "../../core/names.js";
import { fromWire } from "../../core/values.js";
import type { Operation } from "../../v1/operation_pb.js";
import type { Batch } from "../../v1/telemetry_pb.js";
import type {
  CaseState,
  CheckedCase,
  CorrectionEntry,
  LeafEntry,
  Link,
  OperationEntry,
  SampleEntry,
} from "../case-result.js";
import type { Applied, Origin, ProvenTotals, Totals } from "../ledger-types.js";
import { ordered } from "./ordering.js";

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
type Draft = OperationEntry | Mutable<SampleEntry> | LeafEntry | CorrectionEntry;

/** Returns the timeline of the twins that the states show, and the links of the subject. */
export function timelineAndLinks(
  subject: string,
  operations: readonly Applied[],
  states: readonly CaseState[],
  series: readonly ProvenTotals[],
): Pick<CheckedCase, "timeline" | "links"> {
  const ids = new Set(states.flatMap(({ twins }) => twins.map(({ twin }) => twin.id)));
  const periods = new Map(series.map((it) => [`${it.twinId} ${it.series}`, it.periods]));
  const countedUpTo = states.at(-1)?.header.height ?? 0n;
  const relevant = operations.filter(({ event, operation }) => {
    const ends = [event.subject, particulars(operation).link?.targetId ?? ""];
    return event.version && ends.some((each) => ids.has(each));
  });
  const entries = relevant.flatMap(entriesOf);
  for (const entry of entries) {
    if (entry.kind !== "sample" || entry.height > countedUpTo) continue;
    const period = periodAt(periods.get(`${entry.twinId} ${entry.name}`) ?? [], entry.timeUs);
    if (period) entry.corrected = period.corrections !== 0n;
  }
  // A state shows how its block ended, so its leaves come after that block's operations.
  const leaves = leafEntries(states, new Set(relevant.flatMap(writesOf)));
  const recorded = [...entries, ...leaves, ...series.flatMap(correctionsOf)].sort((one, other) =>
    natural(one.height, other.height),
  );
  return {
    timeline: ordered(recorded.toSorted((one, other) => natural(one.timeUs, other.timeUs))),
    links: linksOf(subject, recorded, states),
  };
}

/** Names a write by its twin, the top of its property's path or its link, and its origin. */
function writeKey(twinId: string, key: string, by: Pick<Origin, "transactionId" | "authors">) {
  return [twinId, key, toHex(by.transactionId), ...by.authors].join(" ");
}

function writesOf(applied: Applied): string[] {
  const { kind } = applied.operation;
  let keys = kind.case === "relate" ? [`${kind.value.name}/${kind.value.targetId}`] : [];
  if (kind.case === "createTwin" || kind.case === "updateTwin" || kind.case === "migrateTwin") {
    keys = kind.value.changes.map(({ path }) => partition(path, "/")[0]);
  }
  return keys.map((key) => writeKey(applied.event.subject, key, applied));
}

/** Returns each value and link once, unless the operation that wrote it is an entry. */
function leafEntries(states: readonly CaseState[], writes: ReadonlySet<string>): LeafEntry[] {
  const entries = new Map<string, LeafEntry>();
  for (const { twin, leaves } of states.flatMap((state) => state.twins)) {
    const properties = leaves.filter((leaf) => leaf.kind === "property");
    for (const leaf of [...properties, ...leaves.filter((it) => it.kind === "relationship")]) {
      const isLink = leaf.kind === "relationship";
      const key = isLink ? `${leaf.name}/${leaf.target}` : partition(leaf.path, "/")[0];
      if (writes.has(writeKey(twin.id, key, leaf.origin))) continue;
      const { observedAtUs, blockTimeUs, height, authors, transactionId } = leaf.origin;
      const timeUs = observedAtUs ?? blockTimeUs;
      const entry = { twinId: twin.id, timeUs, height, blockTimeUs, authors, leaf };
      entries.set(
        `${twin.id} ${leaf.key} ${toHex(transactionId)}`,
        isLink
          ? {
              ...entry,
              kind: leaf.kind,
              name: leaf.name,
              link: { targetId: leaf.target, isRemoval: false },
            }
          : {
              ...entry,
              kind: "value",
              name: leaf.path,
              isStatus: ["string", "boolean"].includes(typeof leaf.value),
            },
      );
    }
  }
  return [...entries.values()];
}

type Particulars = Pick<OperationEntry, "name" | "link" | "isStatus">;

/** Returns what an entry says beyond who and when. An update is named after its first status. */
export function particulars({ kind }: Operation): Particulars {
  if (kind.case === "relate" || kind.case === "unrelate") {
    const link = { targetId: kind.value.targetId, isRemoval: kind.case === "unrelate" };
    return { name: kind.value.name, link };
  }
  const changes = kind.case === "updateTwin" ? kind.value.changes : [];
  const status = changes.find(
    ({ change }) =>
      change.case === "set" && ["stringValue", "boolValue"].includes(change.value.kind.case ?? ""),
  );
  const named = status ?? changes[0];
  if (named) return { name: named.path, isStatus: !!status };
  return { name: kind.case === "raiseEvent" ? kind.value.name : "" };
}

function entriesOf(applied: Applied): Draft[] {
  const { header, event, authors } = applied;
  const { kind } = applied.operation;
  const observedAtUs = kind.value && "observedAtUs" in kind.value ? kind.value.observedAtUs : null;
  const entry = {
    twinId: event.subject,
    ...particulars(applied.operation),
    timeUs: observedAtUs ?? header.timeUs,
    height: header.height,
    blockTimeUs: header.timeUs,
    authors,
    applied,
  };
  const batches = kind.case === "record" ? kind.value.batches : [];
  const count = batches.reduce((sum, { timesUs }) => sum + timesUs.length, 0);
  if (!count || count > SAMPLES_LISTED_MAX) {
    const isUpdate = entry.isStatus !== undefined;
    return [{ ...entry, kind: isUpdate ? "value" : (KINDS.get(event.kind) ?? "change") }];
  }
  const sample = { ...entry, kind: "sample", corrected: null } as const;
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
    const dates = { timeUs: blockTimeUs, height, blockTimeUs };
    return { kind: "correction", twinId, name: series, ...dates, authors, correction };
  });
}

/** Returns the links of the case's twin by date, given entries in the order of recording. */
function linksOf(subject: string, entries: readonly Draft[], states: readonly CaseState[]): Link[] {
  const changes = new Map<string, Draft[]>();
  for (const entry of entries) {
    if (!entry.link || ![entry.twinId, entry.link.targetId].includes(subject)) continue;
    const key = `${entry.twinId} ${entry.name} ${entry.link.targetId}`;
    if (!changes.get(key)?.push(entry)) changes.set(key, [entry]);
  }
  const lastShown = new Map<string, CaseState["header"]>();
  let lastHeight = 0n;
  for (const { header, twins } of states) {
    for (const { twin, leaves } of twins) {
      if (twin.id === subject) lastHeight = header.height;
      for (const { name, target } of leaves.filter((leaf) => leaf.kind === "relationship")) {
        lastShown.set(`${twin.id} ${name} ${target}`, header);
      }
    }
  }
  const links = [...changes]
    .sort(([one], [other]) => natural(one, other))
    .map(([key, own]): Link => {
      const [sourceId = "", name = "", targetId = ""] = key.split(" ");
      const take = (isRemoval: boolean) =>
        (own.at(-1)?.link?.isRemoval === isRemoval && own.pop()) || null;
      const [removed, added] = [take(true), take(false)];
      const last = lastShown.get(key);
      const state = last && last.height >= (added?.height ?? 0n) ? last : null;
      const end = state && state.height >= lastHeight ? "standing" : "unknown";
      const ending = { shownUs: state?.timeUs ?? null, end: removed ? "removed" : end } as const;
      return { sourceId, name, targetId, added, removed, ...ending, earlierEntries: own.length };
    });
  const dateOf = ({ added, removed }: Link) => (added ?? removed)?.timeUs ?? 0n;
  return links.sort((one, other) => natural(dateOf(one), dateOf(other)));
}
