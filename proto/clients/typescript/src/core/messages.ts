/**
 * The canonical encoding of the protobuf messages that are signed: docs/formats, "Messages".
 *
 * Parsers accept many encodings of one message, so a message is valid only if encoding it again
 * gives exactly its bytes.
 */

import { type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { equal, startsWith } from "./bytes.js";
import { fail } from "./errors.js";

/** The ledger's parser allows 100 levels below a message, and a rejected transaction may use all. */
const DEPTH_MAX = 101;

/** Encodes a message with its fields in the order of their numbers, those of a oneof included. */
export function writeMessage<D extends DescMessage>(
  schema: D,
  message: MessageShape<D>,
): Uint8Array {
  return toBinary(schema, message);
}

/**
 * Parses a message, and throws UNKNOWN_FIELD or MALFORMED unless the bytes are its canonical form.
 *
 * `newer` allows unknown fields, for messages that a newer ledger has already accepted.
 */
export function readMessage<D extends DescMessage>(
  schema: D,
  raw: Uint8Array,
  { newer = false } = {},
): MessageShape<D> {
  let message: MessageShape<D>;
  try {
    message = fromBinary(schema, raw, { recursionLimit: DEPTH_MAX });
  } catch {
    return fail("MALFORMED", `it is no ${schema.name}`);
  }
  const written = toBinary(schema, message, { writeUnknownFields: newer });
  if (equal(written, raw)) return message;
  const difference = firstDifference(schema, raw, written);
  if (written.length !== toBinary(schema, message).length)
    fail("UNKNOWN_FIELD", `in ${schema.name}${difference}`);
  return fail("MALFORMED", `a ${schema.name} is not canonically encoded${difference}`);
}

/**
 * Names the first field that differs from the canonical form, as the end of an error's detail. The
 * result is empty among more fields than an honest message of this size has.
 */
function firstDifference(schema: DescMessage, given: Uint8Array, canonical: Uint8Array): string {
  let [kind, raw, theirs, path] = [schema, given, canonical, ""];
  let counts = new Map<number, number>();
  const numbered = (number: number) => kind.fields.find((each) => each.number === number);
  for (let left = 32 + Math.floor(given.length / 12); left > 0 && raw.length; left--) {
    const { number, content, end } = firstField(raw);
    const field = numbered(number);
    if (!field) return `: ${path || kind.name} has no field ${number}`;
    const index = counts.get(number) ?? 0;
    counts.set(number, index + 1);
    if (startsWith(theirs, raw.subarray(0, end))) {
      [raw, theirs] = [raw.subarray(end), theirs.subarray(end)];
      continue;
    }
    path += `${path && "."}${field.name}${field.message && field.fieldKind === "list" ? `[${index}]` : ""}`;
    const their = firstField(theirs);
    const earlier = their.number < number && numbered(their.number);
    if (earlier) return `: ${path} must come after ${earlier.name}`;
    if (their.number !== number) {
      return `: ${path} has its default value, is written twice, or is not the only field of its oneof`;
    }
    if (!field.message || !content.length || equal(content, their.content)) {
      return `: ${path} is written twice, unpacked, or with more bytes than it needs`;
    }
    [kind, raw, theirs, counts] = [field.message, content, their.content, new Map()];
  }
  return "";
}

/** Returns the field that some bytes begin with; its number is 0 if there are none. */
function firstField(raw: Uint8Array) {
  let end = 0;
  const varint = () => {
    let value = 0;
    for (const [i, byte] of raw.subarray(end, end + 10).entries()) {
      value += (byte & 0x7f) * 2 ** (7 * i);
      end++;
      if (byte < 0x80) break;
    }
    return value;
  };
  const tag = varint();
  let start = end;
  if (tag % 8 === WireType.Bit64) end += 8;
  else if (tag % 8 === WireType.Bit32) end += 4;
  else {
    const size = varint();
    if (tag % 8 === WireType.LengthDelimited) [start, end] = [end, end + size];
  }
  return { number: Math.floor(tag / 8), content: raw.subarray(start, end), end };
}
