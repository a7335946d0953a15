/** Signed notes (c2sp.org/signed-note) and the heads in them (c2sp.org/tlog-checkpoint). */

import {
  concat,
  equal,
  fromBase64,
  fromUtf8,
  toBase64,
  toHex,
  toLatin1,
  utf8,
} from "../../core/bytes.js";
import { INT_MAX } from "../../core/canonical.js";
import { fail } from "../../core/errors.js";
import { HASH_SIZE, hash } from "../../core/hashes.js";
import type { Checkpoint } from "../ledger-types.js";

const BYTES_MAX = 1 << 20;
const LINES_MAX = 128;
const KEY_ID_SIZE = 4;
const SIGNATURE_BYTES_MAX = 8_192;

export interface NoteLine {
  readonly name: string;
  readonly keyId: Uint8Array;
  readonly signature: Uint8Array;
}

export interface Note {
  /** With its final newline. */
  readonly text: string;
  readonly lines: readonly NoteLine[];
}

/** Parses a note without verifying any signature, or throws MALFORMED. */
export function parseNote(raw: Uint8Array): Note {
  if (raw.length > BYTES_MAX) refuse(`a note has at most ${BYTES_MAX} bytes`);
  const split = toLatin1(raw).lastIndexOf("\n\n");
  if (split < 1 || split + 2 === raw.length || raw.at(-1) !== 0x0a) {
    refuse("a note is a text, an empty line and signature lines");
  }
  const whole = fromUtf8(raw) ?? refuse("a note is not UTF-8");
  if (raw.some((byte) => byte < 0x20 && byte !== 0x0a)) refuse("a note holds a control character");
  const end = whole.lastIndexOf("\n\n") + 1;
  const rows = whole.slice(end + 1, -1).split("\n");
  if (rows.length > LINES_MAX) refuse(`a note has at most ${LINES_MAX} signature lines`);
  return { text: whole.slice(0, end), lines: rows.map(readLine) };
}

function readLine(row: string): NoteLine {
  const [, name = "", content = ""] = /^\u2014 ([^ ]*) (.*)$/s.exec(row) ?? [];
  if (!isKeyName(name)) refuse("a signature line is a dash, a key's name and base64");
  const raw = readBase64(content);
  if (raw.length <= KEY_ID_SIZE || raw.length > SIGNATURE_BYTES_MAX) {
    refuse("a signature line holds a key id and a signature");
  }
  return { name, keyId: raw.subarray(0, KEY_ID_SIZE), signature: raw.subarray(KEY_ID_SIZE) };
}

/** Returns the 4 bytes that, with the name, tell a verifier which key made a line and how. */
export function keyId(name: string, kind: number, key: Uint8Array): Uint8Array {
  return hash(concat(utf8(`${name}\n`), Uint8Array.of(kind), key)).subarray(0, KEY_ID_SIZE);
}

/** Parses a note's text as a head, or throws MALFORMED. */
export function decodeCheckpoint(text: string): Checkpoint {
  if (/\P{ASCII}/u.test(text)) refuse("a checkpoint is ASCII");
  const [origin = "", size = "", encodedRoot = "", ...rest] = text.split("\n");
  if (rest.length !== 1 || rest[0]) refuse("a checkpoint has 3 lines");
  if (!isKeyName(origin)) refuse("a checkpoint's origin is printable ASCII without spaces");
  if (!/^[1-9]\d{0,18}$/.test(size) || BigInt(size) > INT_MAX) {
    refuse(`a checkpoint's size is a plain number from 1 to ${INT_MAX}`);
  }
  const root = readBase64(encodedRoot);
  if (root.length !== HASH_SIZE) refuse(`a checkpoint's root has ${HASH_SIZE} bytes`);
  return { origin, size: BigInt(size), root };
}

export function encodeCheckpoint(head: Checkpoint): string {
  return `${head.origin}\n${head.size}\n${toBase64(head.root)}\n`;
}

/** Returns the head in a note, without verifying its signatures; or throws MALFORMED. */
export function headOf(note: Uint8Array): Checkpoint {
  return decodeCheckpoint(parseNote(note).text);
}

export function isSameHead(one: Checkpoint, other: Checkpoint | null): boolean {
  return one.origin === other?.origin && one.size === other.size && equal(one.root, other.root);
}

/** Returns the name of a chain's log. Every recovery begins another epoch. */
export function originOf(chainId: Uint8Array, epoch: bigint): string {
  return `twinledger/${toHex(chainId)}${epoch ? `/epoch-${epoch}` : ""}`;
}

/** Returns the epoch that an origin names; 0 when it names none. */
export function epochOf(origin: string): bigint {
  return BigInt(/\/epoch-(\d+)$/.exec(origin)?.[1] ?? 0);
}

function isKeyName(text: string): boolean {
  return /^[!-*,-~]{1,255}$/.test(text);
}

function readBase64(text: string): Uint8Array {
  const raw = fromBase64(text);
  if (raw) return raw;
  const [, digits, padding = ""] = /^([A-Za-z0-9+/]+)(=*)$/.exec(text) ?? [];
  const rest = (digits?.length ?? 1) % 4;
  const isBase64 = rest === 0 || (rest > 1 && rest + padding.length === 4);
  return refuse(isBase64 ? "it is no canonical base64" : "it is no base64");
}

function refuse(detail: string): never {
  return fail("MALFORMED", detail);
}
