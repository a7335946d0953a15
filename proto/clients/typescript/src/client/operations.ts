/** Builds the operations on twins. `ledger.submit` makes several succeed or fail together. */

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { fail } from "../core/errors.js";
import { escapePath, escapeRelationship, escapeTwinId } from "../core/escapes.js";
import { type Operation, OperationSchema, Section } from "../v1/operation_pb.js";
import { type Batch, BatchSchema } from "../v1/telemetry_pb.js";
import type { Value as ValueMessage } from "../v1/value_pb.js";
import { checkCount, checkOptions, version } from "./limit.js";
import {
  type Double,
  entriesOf,
  type Named,
  statedMicroseconds,
  type Time,
  toMessage,
  type ValueInput,
  type Values,
} from "./values.js";

const HOUR_US = 3_600_000_000n;

export interface Observation {
  /** When the device observed it. */
  observedAt?: Time;
}

export interface Precondition extends Observation {
  /** Fail with VERSION_MISMATCH unless the twin has this version. */
  expectedVersion?: number;
}

export interface Creation extends Observation {
  /** A registered model (`dtmi:...`), which every write must fit, or a free label; no short name. */
  model?: string;
  /** Reported properties, by path. */
  set?: Values;
  /** Desired properties, by path. */
  desired?: Values;
}

/** The changes apply in the order `delete`, `set`, `increment`, `desired`. */
export interface Update extends Precondition, Omit<Creation, "model"> {
  /** The paths of reported properties to delete. */
  delete?: readonly string[];
  /** Amounts to add to reported properties, by path. */
  increment?: Named<number | bigint | Double>;
  /** Fail with VALUE_IS_LATE if a replaced value was observed after `observedAt`. Protocol 2. */
  unlessLate?: boolean;
}

export interface Relation extends Precondition {
  /** The relationship's own properties. Protocol 2. */
  properties?: Values;
}

export interface Sale extends Precondition {
  /** The versions of exactly the rules that follow the twin, such as `acme/cold@1`. Protocol 2. */
  rules?: readonly string[];
  /** True exactly if one of them says `writes without a grant`. Protocol 3. */
  grantsWrites?: boolean;
  /** The seller, who has the thing, keeps it. Protocol 3. */
  keepsCustody?: boolean;
}

/** Pairs of a time and a value, by series. */
export type Samples = Named<Iterable<readonly [Time, ValueInput]>>;

export interface CommandRequest {
  /** The first time at which an answer is too late. */
  deadline: Time;
  /** The one identity that may answer. Default: any device with the permission. */
  device?: string;
}

/** A device's answer: a result, or why it failed. Neither means that it is done. */
export type Answer = { result?: ValueInput; error?: never } | { error: string; result?: never };

function operation(kind: MessageInitShape<typeof OperationSchema>["kind"]): Operation {
  return create(OperationSchema, { kind });
}

function preconditions({ expectedVersion, observedAt }: Precondition) {
  return {
    expectedVersion: expectedVersion === undefined ? undefined : version(expectedVersion),
    observedAtUs: observedAt === undefined ? undefined : statedMicroseconds(observedAt),
  };
}

function changesOf({ delete: deleted = [], set = {}, increment = {}, desired = {} }: Update) {
  if (!Array.isArray(deleted)) fail("BAD_REQUEST", "delete is a list of paths");
  const changes = (values: Values, section: Section, action: "set" | "increment") =>
    entriesOf<ValueInput>(values).map(([name, value]) => ({
      path: escapePath(name),
      section,
      change: { case: action, value: toMessage(value, name) },
    }));
  return [
    ...deleted.map((name) => ({
      path: escapePath(name),
      section: Section.REPORTED,
      change: { case: "delete", value: true } as const,
    })),
    ...changes(set, Section.REPORTED, "set"),
    ...changes(increment, Section.REPORTED, "increment"),
    ...changes(desired, Section.DESIRED, "set"),
  ];
}

/** Creates a twin, owned by the member of the transaction's first author. */
export function createTwin(twin: string, creation: Creation = {}): Operation {
  checkCount(arguments, 2);
  checkOptions(creation, "model", "set", "desired", "observedAt");
  const { observedAtUs } = preconditions(creation);
  const changes = changesOf(creation);
  const value = { twinId: escapeTwinId(twin), model: creation.model, changes, observedAtUs };
  return operation({ case: "createTwin", value });
}

/** Changes properties of a twin. */
export function updateTwin(twin: string, update: Update): Operation {
  checkCount(arguments, 2);
  const changes = ["delete", "set", "increment", "desired"] as const;
  checkOptions(update, ...changes, "expectedVersion", "observedAt", "unlessLate");
  const value = {
    twinId: escapeTwinId(twin),
    changes: changesOf(update),
    ...preconditions(update),
  };
  return operation({ case: "updateTwin", value: { ...value, unlessLate: update.unlessLate } });
}

function relationship(source: string, name: string, target: string, options: Precondition) {
  const ids = { sourceId: escapeTwinId(source), targetId: escapeTwinId(target) };
  return { ...ids, name: escapeRelationship(name), ...preconditions(options) };
}

/** Adds a relationship from one twin to another. */
export function relate(
  source: string,
  name: string,
  target: string,
  options: Relation = {},
): Operation {
  checkCount(arguments, 4);
  checkOptions(options, "properties", "expectedVersion", "observedAt");
  const entries = new Map(entriesOf<ValueInput>(options.properties ?? {}));
  const properties = entries.size ? toMessage(entries, "properties") : undefined;
  const value = { ...relationship(source, name, target, options), properties };
  return operation({ case: "relate", value });
}

/** Removes a relationship. */
export function unrelate(
  source: string,
  name: string,
  target: string,
  options: Precondition = {},
): Operation {
  checkCount(arguments, 4);
  checkOptions(options, "expectedVersion", "observedAt");
  return operation({ case: "unrelate", value: relationship(source, name, target, options) });
}

/** Sells a twin. The buyer must sign too, so `twins.sell` asks for its approval. */
export function transferTwin(twin: string, newOwner: string, sale: Sale = {}): Operation {
  checkCount(arguments, 3);
  checkOptions(sale, "rules", "grantsWrites", "keepsCustody", "expectedVersion", "observedAt");
  const { rules = [], grantsWrites = false, keepsCustody = false } = sale;
  if (!Array.isArray(rules) || [grantsWrites, keepsCustody].some((it) => typeof it !== "boolean"))
    fail("BAD_REQUEST", "rules is a list, and grantsWrites and keepsCustody are true or false");
  const terms = { newOwner, rules: [...rules].sort(), grantsWrites, keepsCustody };
  const value = { twinId: escapeTwinId(twin), ...terms, ...preconditions(sale) };
  return operation({ case: "transferTwin", value });
}

/** Adds samples to series of a twin, in their order. */
export function record(twin: string, samples: Samples, options: Precondition = {}): Operation {
  checkCount(arguments, 3);
  checkOptions(options, "expectedVersion", "observedAt");
  const batches = entriesOf(samples).flatMap(([name, pairs]) => batchesOf(name, pairs));
  const value = { twinId: escapeTwinId(twin), batches, ...preconditions(options) };
  return operation({ case: "record", value });
}

/** Cuts at each full hour, where time steps back, and where a value needs another column. */
function batchesOf(name: string, pairs: Iterable<readonly [Time, ValueInput]>): Batch[] {
  const [series, batches] = [escapePath(name), [] as Batch[]];
  for (const pair of pairs) {
    if (!Array.isArray(pair) || pair.length !== 2) {
      fail("BAD_REQUEST", `the samples of ${name} are pairs of a time and a value`);
    }
    const [timeUs, value] = [statedMicroseconds(pair[0]), toMessage(pair[1], name)];
    let batch = batches.at(-1);
    const lastUs = batch?.timesUs.at(-1) ?? timeUs;
    const follows = lastUs <= timeUs && lastUs / HOUR_US === timeUs / HOUR_US;
    if (!(batch && follows && append(batch, value))) {
      batch = create(BatchSchema, { series });
      batches.push(batch);
      append(batch, value);
    }
    batch.timesUs.push(timeUs);
  }
  return batches;
}

/** Adds a value if one column can hold it exactly, with the others. Ints join doubles. */
function append(batch: Batch, value: ValueMessage): boolean {
  const { kind } = value;
  const isExact = (int: bigint) => Number.isSafeInteger(Number(int));
  if (kind.case !== "intValue" && kind.case !== "doubleValue") {
    if (batch.values.length < batch.timesUs.length) return false;
    batch.values.push(value);
  } else if (batch.values.length > 0) {
    return false;
  } else if (kind.case === "intValue" && batch.doubles.length === 0) {
    batch.ints.push(kind.value);
  } else {
    if (!batch.ints.every(isExact) || (kind.case === "intValue" && !isExact(kind.value)))
      return false;
    for (const int of batch.ints.splice(0)) batch.doubles.push(Number(int));
    batch.doubles.push(Number(kind.value));
  }
  return true;
}

/** Asks a twin's devices to do something. A value of null means none. */
export function sendCommand(
  twin: string,
  name: string,
  value: ValueInput,
  request: CommandRequest,
): Operation {
  checkCount(arguments, 4);
  checkOptions(request, "deadline", "device");
  return operation({
    case: "sendCommand",
    value: {
      twinId: escapeTwinId(twin),
      name: escapePath(name),
      value: value === null ? undefined : toMessage(value, "value"),
      deadlineUs: statedMicroseconds(request.deadline),
      device: request.device,
    },
  });
}

/** Answers the request of this name and number. */
export function answerCommand(
  twin: string,
  name: string,
  number: number,
  answer: Answer = {},
): Operation {
  checkCount(arguments, 4);
  checkOptions(answer, "result", "error");
  const { result, error } = answer;
  const value = { twinId: escapeTwinId(twin), name: escapePath(name), number: version(number) };
  if (!("error" in answer)) {
    const done = { case: "result", value: toMessage(result ?? null, "result") } as const;
    return operation({ case: "answerCommand", value: { ...value, answer: done } });
  }
  if (typeof error !== "string" || !error) {
    fail("BAD_REQUEST", "error is a text that says why the device failed, such as String(error)");
  }
  if (result !== undefined) fail("BAD_REQUEST", "an answer has a result or an error, not both");
  const failed = { case: "error", value: error } as const;
  return operation({ case: "answerCommand", value: { ...value, answer: failed } });
}
