/** Reads a twin's record and the leaves of its tree, after their hashes were checked. */

import { toLatin1 } from "../../core/bytes.js";
import { type CanonicalMap, decode } from "../../core/canonical.js";
import { attempt, errorsAs, fail } from "../../core/errors.js";
import * as names from "../../core/names.js";
import { excerpt, quoted } from "../../core/untrusted.js";
import type { Leaf, Origin, SeriesBinding, TwinRecord } from "../ledger-types.js";
import {
  anything,
  bool,
  bytes,
  fields,
  int,
  list,
  map,
  nullable,
  orElse,
  record,
  type Shape,
  stored,
  str,
  time,
  tuple,
} from "../shapes.js";

/** The kinds of leaves, by the first segment of their keys. */
export const LEAF_KINDS = new Map<string, Leaf["kind"]>([
  ["reported/", "property"],
  ["desired/", "property"],
  ["relationship/", "relationship"],
  ["command/", "command"],
  ["telemetry/", "series"],
  ["content/", "content"],
  ["private/", "private series"],
]);

/** The first segments of the keys that are leaves of the state tree itself. */
export const STATE_PREFIXES: readonly string[] = `
  consortium configuration protocol proposals proposal/ identity/ recovery/ evidence/ endorsement/
  allowances allowance-used/ own-changes/ dead-node/ dead-key/ dead-member/ released/ model/
  compiled/ twin/ policy/ command-list/ totals/ content-version/ rule/ rule-version/ acceptance/ accepted/ fired/
  correction/ recount/ fleet/ families/ rule-terms/ followed/ watch/ fan-out/ relationship-types/
  approvals open-approvals/ approval/ private-twin/ private-twins twin-number/ private-models/
  collection/ collection-change/ collection-day/ former-terms/ former-fleet/ unseen/ skipped/
  custody/ custody-entry/`
  .trim()
  .split(/\s+/);
export const TWIN_TREE_PREFIXES = [
  "property/",
  "relationship/",
  "command/",
  "telemetry/",
  "content/",
  "private/",
];

const twinRecord = record("twin", {
  history: bytes,
  model: str,
  owner: str,
  properties: int,
  propertyHeight: int,
  propertyRoot: bytes,
  retired: bool,
  successor: str,
  version: int,
});
const originFields = fields({
  transaction: bytes,
  authors: list(str),
  observedAt: nullable(time),
  blockTime: time,
  height: int,
  index: int,
});

/** Reads an origin, or throws DATA_DAMAGED. */
export const origin: Shape<Origin> = (it) => {
  const { transaction, authors, observedAt, blockTime, height, index } =
    attempt(() => originFields(it)) ?? fail("DATA_DAMAGED", "the record of an origin");
  const observedAtUs = observedAt?.us ?? null;
  return {
    transactionId: transaction,
    authors,
    observedAtUs,
    blockTimeUs: blockTime.us,
    height,
    index,
  };
};

const property = fields({ value: anything });
const relationship = fields({ properties: orElse(map, () => new Map()) });
const series = fields({ count: int, earliestUs: int, latestUs: int, value: anything });
const command = fields({
  value: anything,
  sender: str,
  deadlineUs: int,
  device: str,
  answered: bool,
  result: anything,
  error: str,
  model: str,
});
const content = record("content", {
  number: int,
  commitment: bytes,
  readers: list(str),
  provider: str,
  holders: list((it) => {
    const [member, since, asked] = tuple(3)(it);
    return { member: str(member), since: int(since), asked: int(asked) };
  }),
  erasedThrough: int,
  erasure: nullable(origin),
});
const privateSeries = record("private series", {
  number: int,
  bindings: list((it): SeriesBinding => {
    const [owner, readers, keep, from, to, begun, ended, closed, removed, erased, sold, ...leg] =
      tuple(Array.isArray(it) && it.length > 11 ? 14 : 11)(it);
    return {
      owner: str(owner),
      readers: list(str)(readers),
      keepDays: int(keep),
      fromUs: int(from),
      toUs: int(to),
      begun: int(begun),
      ended: int(ended),
      closed: int(closed),
      removed: list(tuple(2))(removed).map(([reader, height]) => [str(reader), int(height)]),
      erased: int(erased),
      sold: int(sold),
      ...(leg.length
        ? { named: list(str)(leg[0]), custodian: str(leg[1]), handedUs: int(leg[2]) }
        : {}),
    };
  }),
});

export function presentReaders({ readers, removed, erased }: SeriesBinding): string[] {
  return readers.filter((each) => !erased && !removed.some(([reader]) => reader === each));
}

/** Reads the record at the state key `twin/ID`, or throws DATA_DAMAGED. */
export function decodeTwin(id: string, raw: Uint8Array): TwinRecord {
  const it = stored(raw, twinRecord, "in the state, a canonical map has other keys");
  const { model, owner, version, retired, propertyRoot } = it;
  return {
    id,
    model,
    owner,
    version,
    historyHead: it.history,
    retired,
    successorId: it.successor || null,
    propertyRoot,
  };
}

/** Reads a leaf of a twin's tree, or throws PROOF_PROPERTY. */
export function decodeLeaf(leaf: { readonly key: Uint8Array; readonly record: Uint8Array }): Leaf {
  return errorsAs("PROOF_PROPERTY", () => {
    const malformed = () => fail("PROOF_PROPERTY", "an entry's record is malformed");
    checkLeafKey(leaf.key);
    const [kind, key, value] = [leafKind(leaf.key), keyText(leaf.key), decode(leaf.record)];
    const entries = value instanceof Map ? value : malformed();
    const shared = { key, origin: origin(entries.get("origin")), fields: entries };
    entries.delete("origin");
    return { ...shared, ...(attempt(() => leafOfKind(kind, key, entries)) ?? malformed()) };
  });
}

function leafOfKind(kind: Leaf["kind"], key: string, entries: CanonicalMap) {
  const [first, rest] = names.partition(key, "/");
  switch (kind) {
    case "property":
      return { kind, section: first as "reported" | "desired", path: rest, ...property(entries) };
    case "relationship": {
      const [name, target] = names.partition(rest, "/");
      return { kind, name, target, ...relationship(entries) };
    }
    case "command":
      return { kind, ...nameAndNumber(rest), ...command(entries) };
    case "series":
      return { kind, name: rest, ...series(entries) };
    case "private series":
      return { kind, name: names.partition(rest, "/")[1], ...privateSeries(entries) };
    case "content": {
      const it = content(entries);
      return it.number < it.erasedThrough && !it.erasure ? undefined : { kind, path: rest, ...it };
    }
  }
}

/** Returns the kind of leaf that a key of a twin's tree names, or throws PROOF_PROPERTY. */
export function leafKind(key: Uint8Array): Leaf["kind"] {
  return (
    LEAF_KINDS.get(firstSegment(key)) ??
    fail("PROOF_PROPERTY", `no twin has anything at ${displayed(key)}`)
  );
}

/** Refuses a key that no twin can have: its absence could be mistaken for another key's. */
export function checkLeafKey(key: Uint8Array): void {
  const [kind, rest] = [leafKind(key), names.partition(keyText(key), "/")[1]];
  if (kind === "relationship") {
    const [name, target] = names.partition(rest, "/");
    names.relationship(name);
    names.twinId(target);
  } else if (kind === "command") nameAndNumber(rest);
  else if (kind === "content") names.contentPath(rest);
  else if (kind === "private series") names.path(/^telemetry\/(.*)/s.exec(rest)?.[1] ?? "");
  else names.path(rest);
}

/** Refuses a key that the state tree cannot have, for the same reason. */
export function checkStateKey(key: Uint8Array): void {
  const prefix = firstSegment(key);
  if (TWIN_TREE_PREFIXES.includes(prefix))
    fail("PROOF_STATE", "that key belongs to a twin's tree, not to the state tree");
  if (!STATE_PREFIXES.includes(prefix))
    fail("PROOF_STATE", `the key ${displayed(key)} is of no known state kind`);
}

/** Splits a command's `NAME/#NUMBER`, or throws BAD_PATH. */
export function nameAndNumber(text: string): { name: string; number: bigint } {
  const [, name, number] = /^([^\n]*)\/#([1-9]\d{0,18})$/.exec(text) ?? [];
  if (name === undefined || number === undefined) fail("BAD_PATH", excerpt(text));
  return { name: names.path(name), number: BigInt(number) };
}

/** Returns a key as a text. A byte beyond ASCII becomes U+FFFD, which no grammar allows. */
export function keyText(key: Uint8Array): string {
  return toLatin1(key).replace(/[\x80-\xff]/g, "\ufffd");
}

function firstSegment(key: Uint8Array): string {
  return toLatin1(key.subarray(0, key.indexOf(0x2f) + 1 || key.length));
}

function displayed(key: Uint8Array): string {
  return quoted(key.subarray(0, 256));
}
