/**
 * Receipts, twins and updates, as calls return them. Hashes are in hex. A `name` is always an own
 * name, such as `AHU 1/2`; a twin's id and a `path` are in the ledger's form, with escapes.
 */

import { toHex } from "../core/bytes.js";
import { type CanonicalValue, Timestamp } from "../core/canonical.js";
import { fail, unproven } from "../core/errors.js";
import { pathName, relationshipName, twinName } from "../core/escapes.js";
import { fromNode } from "../core/untrusted.js";
import { fromWire } from "../core/values.js";
import type { Receipt as ReceiptMessage } from "../v1/block_pb.js";
import { type Operation, Section } from "../v1/operation_pb.js";
import type * as wire from "../v1/twin_service_pb.js";
import type * as verified from "../verify/ledger-types.js";
import { fromCanonical, type Value, type ValueInput } from "./values.js";

/** The outcome of a transaction in its block. */
export interface Receipt {
  readonly transactionId: string;
  /** False only in `Rejected` and in a status. */
  readonly committed: boolean;
  readonly height: number;
  /** Its position in the block, from 0. */
  readonly index: number;
  /** Pass it as `after` to watch what follows. */
  readonly cursor: string;
  readonly blockTime: Timestamp;
  /** One for each operation, and then those of rules. `failure` says why one failed, unproven. */
  readonly events: readonly { kind: string; subject: string; version: number; failure?: string }[];
  /** Whether it was checked against the members' signatures, or is only one node's word. */
  readonly proven: boolean;
}

/** The transaction that wrote something. */
export interface Origin {
  readonly transactionId: string;
  readonly authors: readonly string[];
  /** The device's time, if it stated one. */
  readonly observedAt: Timestamp | undefined;
  readonly blockTime: Timestamp;
  readonly height: number;
  readonly index: number;
}

export interface Property {
  readonly section: "reported" | "desired";
  readonly path: string;
  readonly value: Value;
  /** The value with its ints as bigints and its whole doubles as `Double`s, for an exact copy. */
  readonly exact: ValueInput;
  readonly origin: Origin;
}

export interface Relationship {
  readonly name: string;
  readonly targetId: string;
  readonly properties: Record<string, Value>;
  readonly origin: Origin;
}

export interface Series {
  readonly name: string;
  readonly count: number;
  readonly earliest: Timestamp;
  readonly latest: Timestamp;
  /** The value of the latest sample. */
  readonly value: Value;
  readonly origin: Origin;
}

/** A request to a twin's devices, with its answer if it has one. */
export interface Command {
  readonly twinId: string;
  /** The version that the request gave the twin. */
  readonly number: number;
  readonly name: string;
  readonly value: Value;
  readonly sender: string;
  /** The first block time at which an answer is too late. */
  readonly deadline: Timestamp;
  /** The one identity that may answer, if it names one. */
  readonly device: string | undefined;
  readonly answered: boolean;
  readonly result: Value;
  /** Why the device failed, if it answered so. */
  readonly error: string | undefined;
  /** That of the answer, or of the request while there is none. */
  readonly origin: Origin;
}

/** A twin at one height. */
export interface Twin {
  readonly id: string;
  readonly name: string;
  readonly model: string;
  readonly owner: string;
  readonly version: number;
  readonly retired: boolean;
  readonly successorId: string | undefined;
  /** The values of the public properties, by their own names. */
  readonly reported: Record<string, Value>;
  readonly desired: Record<string, Value>;
  readonly properties: readonly Property[];
  readonly relationships: readonly Relationship[];
  /** Its public series. This client reads no private ones. */
  readonly series: readonly Series[];
  /** Its newest requests, open or not, ordered by number. */
  readonly commands: readonly Command[];
  /** The paths of its private properties, erased or not, and files, which this client does not read. */
  readonly privatePaths: readonly string[];
  /** Whether it has private series, or parts that this identity may not read. A node could omit more. */
  readonly partial: boolean;
  /** The height at which it was read. */
  readonly height: number;
  /** Whether it was checked against the members' signatures, or is only one node's word. */
  readonly proven: boolean;
}

export interface Change {
  readonly section: "reported" | "desired";
  readonly path: string;
  readonly action: "set" | "increment" | "delete";
  /** The value that was set, or the amount that was added; null for a deletion. */
  readonly value: Value;
  /** As in `Property`. */
  readonly exact: ValueInput;
}

/** The change of a sample that was recorded earlier: the first with this time and `oldValue`. */
export type Correction = { readonly time: Timestamp; readonly oldValue: Value } & (
  | { readonly withdrawn: false; readonly newValue: Value }
  | { readonly withdrawn: true }
);

/**
 * One update of one twin. Check `withheld` first, so that no unknown change passes for none.
 *
 * This client reads no private samples, so an update of a private series is withheld. A watch also
 * yields a withheld update without a twin or a version for each segment of private samples that may
 * belong to its twins.
 */
export type TwinUpdate = {
  readonly twinId: string;
  /** The twin's version after it. */
  readonly version: number;
  /** Where to resume after it. Among the updates of one transaction, that repeats all of them. */
  readonly cursor: string;
  /** Whether it was checked against the members' signatures. One that is withheld never is. */
  readonly proven: boolean;
} & (
  | {
      /** It is of a private series, this identity may not read all of it, or it is too new. */
      readonly withheld: true;
    }
  | {
      readonly withheld: false;
      /** Only `operation` describes a kind that has no changes, samples or corrections. */
      readonly kind: NonNullable<Operation["kind"]["case"]>;
      /** As it was signed, or as a rule or an approval made it. `JSON.stringify` omits it. */
      readonly operation: Operation;
      /** The changes of public properties, in order. */
      readonly changes: readonly Change[];
      /** The samples that it recorded, by the series' own names. */
      readonly samples: Record<string, [Timestamp, Value][]>;
      /** The earlier samples that it replaced or withdrew, likewise. */
      readonly corrected: Record<string, Correction[]>;
      readonly origin: Origin;
    }
);

/** A leaf of a twin, with what a proof and a plain answer both have. */
type Part =
  | Omit<verified.PropertyLeaf, "key" | "fields">
  | Omit<verified.RelationshipLeaf, "key" | "fields">
  | Omit<verified.SeriesLeaf, "key" | "fields">
  | Pick<verified.PrivateSeriesLeaf, "kind" | "name">
  | Omit<verified.CommandLeaf, "key" | "fields">
  | (Pick<verified.ContentLeaf, "kind" | "path" | "readers"> & {
      holders: readonly { member: string }[];
    });

type Summary = Omit<verified.TwinRecord, "propertyRoot" | "historyHead">;

export function receiptOf(message: ReceiptMessage): Receipt {
  const { outcome, height, index } = message;
  if (outcome !== "COMMITTED" && outcome !== "REJECTED") throw unproven("its outcome is unknown");
  return {
    transactionId: toHex(message.transactionId),
    committed: outcome === "COMMITTED",
    height: Number(height),
    index,
    cursor: `${height}:${index}`,
    blockTime: new Timestamp(message.blockTimeUs),
    events: message.events.map(({ kind, subject, version, code, detail }) => ({
      kind,
      subject,
      version: Number(version),
      ...(code && { failure: fromNode(detail ? `${code}: ${detail}` : code) }),
    })),
    proven: false,
  };
}

function originOf(origin: verified.Origin): Origin {
  return {
    transactionId: toHex(origin.transactionId),
    authors: origin.authors,
    observedAt: origin.observedAtUs === null ? undefined : new Timestamp(origin.observedAtUs),
    blockTime: new Timestamp(origin.blockTimeUs),
    height: Number(origin.height),
    index: Number(origin.index),
  };
}

function readOrigin({ origin }: { origin?: wire.Origin }): verified.Origin {
  if (!origin) throw unproven("an origin is missing");
  const { height = 0n, index = 0 } = origin.cursor ?? {};
  return { ...origin, observedAtUs: origin.observedAtUs ?? null, height, index: BigInt(index) };
}

/** `exact` is not enumerable, because its bigints would make `JSON.stringify` throw. */
function withValue<const T>(
  record: T,
  value: CanonicalValue,
): T & Pick<Property, "value" | "exact"> {
  const whole = { ...record, value: fromCanonical(value), exact: null };
  return Object.defineProperty(whole, "exact", {
    enumerable: false,
    get: () => fromCanonical(value, true),
  });
}

function sectionOf(section: Section): Property["section"] {
  return section === Section.DESIRED ? "desired" : "reported";
}

/** Returns whether one path lies at, above or below the other. */
function overlap(one: string, other: string): boolean {
  return `${one}/`.startsWith(`${other}/`) || `${other}/`.startsWith(`${one}/`);
}

function isPublic(path: string, properties: readonly Property[]): boolean {
  return properties.some((each) => overlap(path, `${each.section}/${each.path}`));
}

/** Returns the twin of a record and its leaves, as the member `reader` sees it. */
export function twinOf(
  { id, model, owner, version, retired, successorId }: Summary,
  parts: readonly Part[],
  read: Pick<Twin, "partial" | "height" | "proven">,
  reader: string,
): Twin {
  const ofKind = <Kind extends Part["kind"]>(kind: Kind) =>
    parts.filter((part): part is Extract<Part, { kind: Kind }> => part.kind === kind);
  const properties = ofKind("property").map(({ section, path, value, origin }) =>
    withValue({ section, path, origin: originOf(origin) }, value),
  );
  const values = (section: string) =>
    Object.fromEntries(
      properties.filter((it) => it.section === section).map((it) => [pathName(it.path), it.value]),
    );
  // An erased path counts until it is public. For a member that held it in another's twin it counts
  // even then, or the owner could have its next value disclosed.
  const contents = ofKind("content").filter(({ path, readers, holders }) => {
    if (path.startsWith("file/")) return readers.length > 0;
    const wasHeld = reader !== owner && holders.some(({ member }) => member === reader);
    return wasHeld || !isPublic(path, properties);
  });
  // The summary of a series that turned private ends with the last public sample, not the latest.
  const privateSeries = new Set(ofKind("private series").map(({ name }) => name));
  const publicSeries = ofKind("series").filter(({ name }) => !privateSeries.has(name));
  return {
    id,
    name: twinName(id),
    model,
    owner,
    version: Number(version),
    retired,
    successorId: successorId || undefined,
    reported: values("reported"),
    desired: values("desired"),
    properties,
    relationships: ofKind("relationship").map((each) => ({
      name: relationshipName(each.name),
      targetId: each.target,
      properties: fromCanonical(each.properties) as Record<string, Value>,
      origin: originOf(each.origin),
    })),
    series: publicSeries.map(seriesOf),
    commands: ofKind("command")
      .map((each) => commandOf(id, each))
      .sort((a, b) => a.number - b.number),
    privatePaths: contents.map(({ path }) => path),
    ...read,
    partial: read.partial || privateSeries.size > 0,
  };
}

function seriesOf(leaf: Extract<Part, { kind: "series" }>): Series {
  return {
    name: pathName(leaf.name),
    count: Number(leaf.count),
    earliest: new Timestamp(leaf.earliestUs),
    latest: new Timestamp(leaf.latestUs),
    value: fromCanonical(leaf.value),
    origin: originOf(leaf.origin),
  };
}

function commandOf(twinId: string, leaf: Extract<Part, { kind: "command" }>): Command {
  return {
    twinId,
    number: Number(leaf.number),
    name: pathName(leaf.name),
    value: fromCanonical(leaf.value),
    sender: leaf.sender,
    deadline: new Timestamp(leaf.deadlineUs),
    device: leaf.device || undefined,
    answered: leaf.answered,
    result: fromCanonical(leaf.result),
    error: leaf.error || undefined,
    origin: originOf(leaf.origin),
  };
}

/** Converts a node's plain answer. */
export function twinOfMessage(twin: wire.Twin, height: bigint, reader: string): Twin {
  const valued = <T extends Pick<wire.Series, "value" | "origin">>(each: T) => ({
    ...each,
    value: fromWire(each.value),
    origin: readOrigin(each),
  });
  const parts = [
    ...twin.properties.map(
      (it): Part => ({ ...valued(it), kind: "property", section: sectionOf(it.section) }),
    ),
    ...twin.series.map((it): Part => ({ ...valued(it), kind: "series" })),
    ...twin.privateSeries.map(({ name }): Part => ({ kind: "private series", name })),
    ...twin.commands.map(
      (it): Part => ({ ...valued(it), kind: "command", result: fromWire(it.result) }),
    ),
    ...twin.contents.map((it): Part => ({ ...it, kind: "content" })),
    ...twin.relationships.map((it): Part => {
      const properties = it.properties ? fromWire(it.properties) : new Map();
      if (!(properties instanceof Map)) throw unproven("a relationship's properties are no map");
      return {
        kind: "relationship",
        name: it.name,
        target: it.targetId,
        properties,
        origin: readOrigin(it),
      };
    }),
  ];
  const read = { partial: twin.partial, height: Number(height), proven: false };
  return twinOf({ ...twin, id: twin.twinId }, parts, read, reader);
}

const OF_PRIVATE_SERIES = new Set(["bindSeries", "unshareSeries", "eraseSeries", "commitSegment"]);

/** Returns whether an update of a watch only says that private samples were committed. */
export function isSegmentNotice(update: wire.TwinUpdate): boolean {
  return update.twinId === "" && update.operation?.kind.case === "commitSegment";
}

/** Converts an update. `cursor` is where to resume after it. */
export function updateOf(message: wire.TwinUpdate, cursor: Position, proven: boolean): TwinUpdate {
  const { twinId, operation } = message;
  const position = {
    twinId,
    version: Number(message.version),
    cursor: `${cursor.height}:${cursor.index}`,
  };
  if (message.withheld || !operation?.kind.case || OF_PRIVATE_SERIES.has(operation.kind.case)) {
    return { ...position, proven: false, withheld: true };
  }
  const update: TwinUpdate = {
    ...position,
    proven,
    withheld: false,
    kind: operation.kind.case,
    operation,
    changes: changesOf(operation),
    samples: samplesOf(operation),
    corrected: correctionsOf(operation),
    origin: originOf(readOrigin(message)),
  };
  return Object.defineProperty(update, "operation", { enumerable: false }); // as for `exact`
}

function changesOf({ kind }: Operation): Change[] {
  if (kind.case !== "createTwin" && kind.case !== "updateTwin" && kind.case !== "migrateTwin")
    return [];
  return kind.value.changes.map(({ section, path, change }) => {
    if (!change.case) throw unproven("a change of a property does nothing that this client knows");
    const value = change.case === "delete" ? null : fromWire(change.value);
    return withValue({ section: sectionOf(section), path, action: change.case }, value);
  });
}

function samplesOf({ kind }: Operation): Record<string, [Timestamp, Value][]> {
  const bySeries = new Map<string, [Timestamp, Value][]>();
  for (const { series, timesUs, doubles, ints, values } of kind.case === "record"
    ? kind.value.batches
    : []) {
    const column = [...doubles, ...ints, ...values.map((each) => fromWire(each))];
    const samples = bySeries.getOrInsert(pathName(series), []);
    for (const [index, us] of timesUs.entries()) {
      samples.push([new Timestamp(us), fromCanonical(column[index] ?? null)]);
    }
  }
  return Object.fromEntries(bySeries);
}

function correctionsOf({ kind }: Operation): Record<string, Correction[]> {
  if (kind.case !== "correctSamples") return {};
  const corrections = kind.value.changes.map(({ timeUs, oldValue, change }): Correction => {
    const sample = { time: new Timestamp(timeUs), oldValue: fromCanonical(fromWire(oldValue)) };
    if (change.case === "withdraw") return { ...sample, withdrawn: true };
    return { ...sample, withdrawn: false, newValue: fromCanonical(fromWire(change.value)) };
  });
  return { [pathName(kind.value.series)]: corrections };
}

/** A position in the chain: after the transaction `index` of the block at `height`. */
export interface Position {
  readonly height: bigint;
  readonly index: number;
}

const WHOLE_BLOCK = 2 ** 32 - 1;

export function afterBlock(height: number | bigint): Position {
  return { height: BigInt(height), index: WHOLE_BLOCK };
}

export function positionOf(update: wire.TwinUpdate): Position {
  return update.origin?.cursor ?? { height: 0n, index: 0 };
}

/** Compares as `Array.sort` expects. */
export function comparePositions(one: Position, other: Position): number {
  return Number(one.height - other.height) || one.index - other.index;
}

export function parseCursor(cursor: string): Position {
  const [, height, index] = /^(\d{1,18}):(\d{1,10})$/.exec(cursor) ?? [];
  if (!height || Number(index) > WHOLE_BLOCK) {
    fail("BAD_REQUEST", "a cursor is the text HEIGHT:INDEX, as in receipt.cursor or update.cursor");
  }
  return { height: BigInt(height), index: Number(index) };
}
