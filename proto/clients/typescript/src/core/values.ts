/** Property values: from a canonical value to the wire's typed Value and back. */

import { create } from "@bufbuild/protobuf";
import { type Value, ValueSchema } from "../v1/value_pb.js";
import { compare, isBytes, utf8 } from "./bytes.js";
import {
  type CanonicalMap,
  type CanonicalValue,
  MAX_DEPTH,
  sortedEntries,
  Timestamp,
} from "./canonical.js";
import { fail } from "./errors.js";

const MAX_KEY_BYTES = 128;

/** Converts a value that `decode` returned, or that `encode` accepts. It checks nothing itself. */
export function toWire(value: CanonicalValue): Value {
  return create(ValueSchema, { kind: wireKind(value) });
}

function wireKind(value: CanonicalValue) {
  if (value === null) return { case: "nullValue", value: true } as const;
  if (typeof value === "boolean") return { case: "boolValue", value } as const;
  if (typeof value === "bigint") return { case: "intValue", value } as const;
  if (typeof value === "number") return { case: "doubleValue", value } as const;
  if (typeof value === "string") return { case: "stringValue", value } as const;
  if (isBytes(value)) return { case: "bytesValue", value } as const;
  if (value instanceof Timestamp) return { case: "timestampValue", value: value.us } as const;
  if (Array.isArray(value)) {
    return { case: "listValue", value: { items: value.map(toWire) } } as const;
  }
  const entries = sortedEntries(value).map(([key, item]) => ({ key, value: toWire(item) }));
  return { case: "mapValue", value: { entries } } as const;
}

/** Converts a wire value, or throws BAD_VALUE, NOT_FINITE or VALUE_TOO_DEEP. */
export function fromWire(value: Value | undefined, depthLeft = MAX_DEPTH): CanonicalValue {
  const { kind } = value ?? create(ValueSchema);
  switch (kind.case) {
    case undefined:
      return fail("BAD_VALUE", "no kind is set");
    case "nullValue":
      return kind.value ? null : fail("BAD_VALUE", "null_value must be true");
    case "doubleValue":
      return Number.isFinite(kind.value) ? kind.value : fail("NOT_FINITE", String(kind.value));
    case "timestampValue":
      return new Timestamp(kind.value);
    case "listValue":
      if (depthLeft <= 0) fail("VALUE_TOO_DEEP");
      return kind.value.items.map((item) => fromWire(item, depthLeft - 1));
    case "mapValue": {
      if (depthLeft <= 0) fail("VALUE_TOO_DEEP");
      const entries: CanonicalMap = new Map();
      let previous: Uint8Array = new Uint8Array();
      for (const entry of kind.value.entries) {
        const key = utf8(entry.key);
        if (key.length < 1 || key.length > MAX_KEY_BYTES) {
          fail("BAD_VALUE", `a map's key has 1 to ${MAX_KEY_BYTES} bytes`);
        }
        if (compare(previous, key) >= 0)
          fail("BAD_VALUE", "a map's keys are not strictly ascending");
        previous = key;
        entries.set(entry.key, fromWire(entry.value, depthLeft - 1));
      }
      return entries;
    }
    default:
      return kind.value;
  }
}
