/** Says what a case's file discloses. It reads the checked file, so nothing in it goes unnamed. */

import { isMessage } from "@bufbuild/protobuf";
import {
  isReflectList,
  isReflectMessage,
  type ReflectMessage,
  reflect,
} from "@bufbuild/protobuf/reflect";
import { partition } from "../core/names.js";
import {
  type Operation,
  OperationSchema,
  PropertyChangeSchema,
  Section,
} from "../v1/operation_pb.js";
import { BatchSchema } from "../v1/telemetry_pb.js";
import { ValueSchema } from "../v1/value_pb.js";
import type { Applied, CheckedCase } from "../verify/case-result.js";
import type { ProvenTotals } from "../verify/result.js";
import { ENTRY_NOUNS } from "./custody.js";
import { grouped, moment } from "./formats.js";
import { listing, name, partPhrase, plural, some } from "./phrases.js";
import { disclosureSentence } from "./series.js";

const NAMED_MAX = 20;
/** The fields that an operation's own phrase names, or that say nothing about a twin. */
const HARMLESS = [
  "twin_id",
  "source_id",
  "name",
  "expected_version",
  "observed_at_us",
  "unless_late",
];
/** The operations whose changes and samples have sentences of their own. */
const COVERED = ["create_twin", "update_twin", "migrate_twin", "record"];

/** The keys of leaves, by the ids of their twins. */
type Keys = Map<string, Set<string>>;

/** Returns the sentences on what anybody who gets a case's file can read in it. */
export function describeDisclosure(claim: CheckedCase): string[] {
  return [...sentences(claim)];
}

function* sentences(claim: CheckedCase): Generator<string> {
  const keys: Keys = new Map();
  const keysOf = (id: string) => {
    const own = keys.get(id) ?? new Set();
    keys.set(id, own);
    return own;
  };
  for (const { twin, leaves } of claim.states.flatMap((state) => state.twins)) {
    const own = keysOf(twin.id);
    for (const { key } of leaves) own.add(key);
  }
  const twins = new Set(keys.keys());
  yield `The id, model, owner and number of updates of ${counted(twins, "twin")}.`;
  yield* entries(name(claim.id), [...keysOf(claim.id)]);
  const ofOthers = [...keys].flatMap(([id, own]) => (id === claim.id ? [] : [...own]));
  yield* entries("the other twins", ofOthers);
  const records = claim.states.flatMap((state) => state.twins);
  const ofLinks = records
    .flatMap(({ leaves }) => leaves)
    .flatMap((leaf) => (leaf.kind === "relationship" ? [...leaf.properties.keys()] : []));
  if (ofLinks.length) {
    yield `Of those links, the FURTHER values of ${counted(ofLinks, "property", "properties")}.`;
  }
  yield* claim.series.map(totalsSentence);
  yield* claim.privateSeries.map(disclosureSentence);
  if (claim.custody.length) {
    yield `${plural(claim.custody.length, ...ENTRY_NOUNS)}, with signers, notes and reservations.`;
  }
  const known = new Set([...twins, ...records.map(({ twin }) => twin.model)]);
  yield* describeOperations(claim.operations, keys, known);
  const others = claim.receipts
    .flatMap(({ events }) => events.flatMap(({ subject }) => subject.split(" ")))
    .filter((word) => word && !twins.has(word));
  if (others.length) {
    yield `That the same transactions concerned other twins, rules or keys, by ${counted(others, "name")}.`;
  }
  if (claim.models.length) yield `The whole definition of ${counted(claim.models, "model")}.`;
  yield "The ledger's founding file, and its companies with their keys and addresses.";
}

/** Yields what operations disclose beyond the leaves' `keys` and the `known` twins and models. */
export function* describeOperations(
  operations: readonly Applied[],
  keys: Keys,
  known: Set<string>,
): Generator<string> {
  if (operations.length) yield* operationSentences(operations, keys);
  const contents = distinct(operations.flatMap((it) => [...contentsOf(it.operation, known)]));
  if (contents.length) {
    const more =
      contents.length > NAMED_MAX ? [`${grouped(contents.length - NAMED_MAX)} more`] : [];
    yield `FURTHER contents of those operations: ${[...contents.slice(0, NAMED_MAX), ...more].join("; ")}.`;
  }
}

function entries(whose: string, keys: readonly string[]): string[] {
  const listed = counted(keys.map(shortKey), "entry", "entries");
  return keys.length ? [`Of ${whose}, with who wrote each value and when, ${listed}.`] : [];
}

function shortKey(key: string): string {
  return key.replace(/^reported\//, "");
}

function totalsSentence({ twinId, series, periods, whole, corrections }: ProvenTotals): string {
  const range = `in ${plural(periods.length, "period")} from ${moment(whole.fromUs)} to ${moment(whole.toUs)}`;
  const detailed = corrections.length
    ? `, and ${plural(corrections.length, "correction")} with authors, reasons, and the samples' dates and old and new values`
    : "";
  return `The count, least, greatest and sum of ${partPhrase(twinId, series)} ${range}${detailed}.`;
}

function* operationSentences(operations: readonly Applied[], keys: Keys): Generator<string> {
  const kinds = operations.map(({ operation: { kind } }) =>
    kind.case ? OperationSchema.field[kind.case].name : "unknown",
  );
  const listed = distinct(kinds).map(words);
  yield `${plural(operations.length, "operation")} in full, with authors and times: ${some(listed, NAMED_MAX)}.`;
  const alarms = operations.flatMap(({ operation: { kind } }) =>
    kind.case === "raiseEvent" && kind.value.name
      ? [partPhrase(kind.value.twinId, kind.value.name)]
      : [],
  );
  if (alarms.length) {
    yield `${plural(alarms.length, "alarm")} in those operations: ${some(distinct(alarms), NAMED_MAX)}.`;
  }
  const series = distinct(operations.flatMap(({ operation }) => sampled(operation)));
  if (series.length) {
    const phrases = series.map((each) => partPhrase(...partition(each, " ")));
    yield `Single samples in those operations, of ${some(phrases, NAMED_MAX)}.`;
  }
  const others = operations.filter(({ event }) => !event.version || !keys.has(event.subject));
  if (others.length) {
    yield `Of those operations, ${plural(others.length, "is", "are")} about OTHER twins or matters.`;
  }
  const further = distinct(
    operations.flatMap(({ event: { subject }, operation }) =>
      written(operation)
        .filter((key) => !keys.get(subject)?.has(key))
        .map((key) => partPhrase(subject, shortKey(key))),
    ),
  );
  if (further.length) {
    yield `${plural(further.length, "FURTHER value")} in those operations: ${some(further, NAMED_MAX)}.`;
  }
}

function written({ kind }: Operation): string[] {
  switch (kind.case) {
    case "createTwin":
    case "updateTwin":
    case "migrateTwin":
      return kind.value.changes.map(
        ({ section, path }) => `${section === Section.DESIRED ? "desired" : "reported"}/${path}`,
      );
    default:
      return [];
  }
}

/** Names every field that no other sentence covers, so that a new one is named by default. */
function* contentsOf(
  operation: Operation,
  known: ReadonlySet<string>,
  isInner = false,
): Generator<string> {
  const kind = operation.kind.case && OperationSchema.field[operation.kind.case];
  if (kind?.fieldKind !== "message") {
    yield "an operation that this version cannot read";
    return;
  }
  const message = reflect(OperationSchema, operation).get(kind);
  const fields = message.getUnknown()?.length ? ["fields that this version cannot read"] : [];
  const texts = new Map<string, string>();
  for (const field of setFields(message)) {
    const content: unknown = message.get(field);
    if (typeof content === "string") texts.set(field.name, content);
    const items = (isReflectList(content) ? [...content] : [content]).filter((it) =>
      isReflectMessage(it),
    );
    const type = field.message?.name ?? "";
    if (type === "Operation") {
      for (const { message: inner } of items) {
        if (isMessage(inner, OperationSchema)) yield* contentsOf(inner, known, true);
      }
      continue;
    }
    const isCovered =
      ["PropertyChange", "Batch"].includes(type) && COVERED.includes(kind.name) && !isInner;
    const isKnown = typeof content === "string" && known.has(content);
    if (HARMLESS.includes(field.name) || isCovered || isKnown) continue;
    const parts = distinct(items.flatMap(partsOf));
    fields.push(words(field.name) + (parts.length ? ` (${some(parts, NAMED_MAX)})` : ""));
  }
  if (!fields.length && !isInner) return;
  const [own, twinId] = [texts.get("name"), texts.get("twin_id") ?? texts.get("source_id")];
  const phrase = [
    isInner && "a request to",
    words(kind.name),
    own && name(own),
    twinId && `on ${name(twinId)}`,
  ];
  yield phrase.filter(Boolean).join(" ") + (fields.length ? `, with ${listing(fields)}` : "");
}

function setFields(message: ReflectMessage) {
  return message.sortedFields.filter((field) => message.isSet(field));
}

/** Returns the keys of a table, the path of a change, or else the names of the fields. */
function partsOf(item: ReflectMessage): string[] {
  const { message } = item;
  if (isMessage(message, ValueSchema)) {
    return message.kind.case === "mapValue"
      ? message.kind.value.entries.map((it) => name(it.key))
      : [];
  }
  if (isMessage(message, PropertyChangeSchema)) return [name(message.path)];
  if (isMessage(message, BatchSchema)) return [name(message.series)];
  return setFields(item).map((field) => words(field.name));
}

function words(fieldName: string): string {
  return fieldName.replace(/_us$/, "").replaceAll("_", " ");
}

/** Returns `TWIN SERIES` for the samples that an operation holds. */
function sampled({ kind }: Operation): string[] {
  switch (kind.case) {
    case "record":
      return kind.value.batches.map(({ series }) => `${kind.value.twinId} ${series}`);
    case "recountSamples":
    case "correctSamples":
      return kind.value.series ? [`${kind.value.twinId} ${kind.value.series}`] : [];
    default:
      return [];
  }
}

function distinct(texts: Iterable<string>): string[] {
  return [...new Set(texts)].sort();
}

function counted(texts: Iterable<string>, one: string, many?: string): string {
  const phrases = distinct(texts).map(name);
  return `${plural(phrases.length, one, many)}: ${some(phrases, NAMED_MAX)}`;
}
