/**
 * The canonical encoding of the protobuf messages that are signed: docs/formats, "Messages".
 *
 * Parsers accept many encodings of one message, so a message is valid only if encoding it again
 * gives exactly its bytes.
 */

import { type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { equal } from "./bytes.js";
import { fail } from "./errors.js";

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
    message = fromBinary(schema, raw);
  } catch {
    return fail("MALFORMED", `it is no ${schema.name}`);
  }
  const written = toBinary(schema, message, { writeUnknownFields: newer });
  if (equal(written, raw)) return message;
  if (written.length !== toBinary(schema, message).length)
    fail("UNKNOWN_FIELD", `in ${schema.name}`);
  return fail("MALFORMED", `a ${schema.name} is not canonically encoded`);
}
