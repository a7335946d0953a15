/** A run of a twin's entries of custody among a file's state values. Any evidence may have one. */

import { fail } from "../../core/errors.js";
import type { ValueProof } from "../bundle.js";
import { keyText, origin } from "../claims/records.js";
import { need } from "../series/records.js";
import { bytes, int, record, stored, str } from "../shapes.js";
import type { CustodyEntry } from "./result.js";

export const ENTRIES = "custody-entry/";
export const LACKS = "it lacks a hand-over of its period";
const ENTRIES_MAX = 1_000;
const KINDS = ["hand-over", "sale", "take-over", "lost", "unanswered"] as const;

const entry = record("hand-over", {
  container: str,
  giver: str,
  kind: (it) => KINDS.find((kind) => kind === it) ?? fail("MALFORMED"),
  note: str,
  origin,
  photo: str,
  photoVersion: int,
  receiver: str,
  reservation: str,
  salt: bytes,
  seen: int,
  sinceUs: int,
});

/** Returns whether an entry is the owner's word, and leaves the custodian as it is. */
export function isReport({ kind }: CustodyEntry): boolean {
  return kind === "lost" || kind === "unanswered";
}

/** Returns the entries among checked values; or throws unless they are one twin's, and consecutive. */
export function runOfEntries(twinId: string, values: readonly ValueProof[]) {
  const keyed = values.map((it) => [keyText(it.key), it.value] as const);
  const own = new Map(keyed.filter(([key]) => key.startsWith(ENTRIES)));
  need(own.size <= ENTRIES_MAX, "it has over 1,000 hand-overs");
  const numbers = [...own.keys()].flatMap((key) => /#(\d{1,15})$/.exec(key)?.[1] ?? []);
  const first = numbers.length ? Math.min(...numbers.map(Number)) : 1;
  const keys = Array.from({ length: own.size }, (_, at) => `${ENTRIES}${twinId}/#${first + at}`);
  const raws = keys.map((key) => own.get(key) ?? fail("PROOF_STATE", LACKS));
  const entries = raws.map((raw): CustodyEntry => stored(raw, entry, "the record of a hand-over"));
  return { first, keys, entries };
}
