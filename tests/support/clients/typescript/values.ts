/** Converts the JSON of ../values.py to JavaScript's values, and back. */

import { Double, Timestamp, type ValueInput } from "@twinledger/client";

const cycle: unknown[] = [];
cycle.push(cycle);

const NATIVES: Record<string, unknown> = {
  "a time with a zone": new Date("2025-01-01T02:00:00.005+02:00"),
  "a plain integer": 13,
  "a plain fraction": 12.5,
  "an integer that is too large": 2n ** 63n,
  "invalid text": "a\ud800",
  "an invalid key": { "a\ud800": 1 },
  "an invalid time": new Date("tomorrow"),
  "a function": console.log,
  "a cycle": cycle,
};

/** The reviver for `JSON.parse`. It gives a plain number wherever that means the same. */
export function fromJson(_key: string, item: unknown): unknown {
  if (typeof item !== "object" || item === null || Array.isArray(item)) return item;
  const [tag, content] = Object.entries(item)[0] ?? [];
  switch (tag) {
    case "$int":
      return Number.isSafeInteger(Number(content)) ? Number(content) : BigInt(String(content));
    case "$double": {
      const double = Buffer.from(String(content), "hex").readDoubleBE();
      return Number.isInteger(double) ? new Double(double) : double;
    }
    case "$bytes":
      return Buffer.from(String(content), "hex");
    case "$time":
      return new Timestamp(BigInt(String(content)));
    case "$map":
      return Object.fromEntries(content as [string, unknown][]);
    case "$native":
      return NATIVES[String(content)];
    default:
      return item;
  }
}

export function toJson(value: ValueInput): unknown {
  if (value === null || typeof value === "boolean" || typeof value === "string") return value;
  if (typeof value === "bigint" || (Number.isSafeInteger(value) && !Object.is(value, -0))) {
    return { $int: String(value) };
  }
  if (typeof value === "number" || value instanceof Double) {
    const bits = Buffer.alloc(8);
    bits.writeDoubleBE(Number(value));
    return { $double: bits.toString("hex") };
  }
  if (value instanceof Uint8Array) return { $bytes: Buffer.from(value).toString("hex") };
  if (value instanceof Timestamp) return { $time: String(value.us) };
  if (Array.isArray(value)) return value.map(toJson);
  return { $map: Object.entries(value).map(([key, item]) => [key, toJson(item)]) };
}
