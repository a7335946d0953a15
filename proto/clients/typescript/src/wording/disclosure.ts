/** Says what a case's file discloses. It reads the checked file, so nothing in it goes unnamed. */

import { partition } from "../core/names.js";
import { type Operation, OperationSchema, Section } from "../v1/operation_pb.js";
import type { Applied, CheckedCase } from "../verify/case-result.js";
import type { ProvenTotals } from "../verify/result.js";
import { moment } from "./formats.js";
import { name, partPhrase, plural, some } from "./phrases.js";

const NAMED_MAX = 20;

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
  yield* claim.series.map(totalsSentence);
  if (claim.operations.length) yield* operationSentences(claim.operations, keys);
  const others = claim.receipts
    .flatMap(({ events }) => events.flatMap(({ subject }) => subject.split(" ")))
    .filter((word) => word && !twins.has(word));
  if (others.length) {
    yield `That the same transactions concerned other twins, rules or keys, by ${counted(others, "name")}.`;
  }
  if (claim.models.length) yield `The whole definition of ${counted(claim.models, "model")}.`;
  yield "The ledger's founding file, and its companies with their keys and addresses.";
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
    ? `, and ${plural(corrections.length, "correction")} with authors and reasons`
    : "";
  return `The count, least, greatest and sum of ${partPhrase(twinId, series)} ${range}${detailed}.`;
}

function* operationSentences(operations: readonly Applied[], keys: Keys): Generator<string> {
  const kinds = operations.map(({ operation: { kind } }) =>
    kind.case ? OperationSchema.field[kind.case].name : "unknown",
  );
  const words = distinct(kinds).map((kind) => kind.replaceAll("_", " "));
  yield `${plural(operations.length, "operation")} in full, with authors and times: ${some(words, NAMED_MAX)}.`;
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
