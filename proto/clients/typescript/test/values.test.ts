import assert from "node:assert/strict";
import { test } from "node:test";
import { fromCanonical, toMessage } from "../src/client/values.js";
import { fromWire } from "../src/core/values.js";
import { Double, operations, Timestamp, type ValueInput, type Values } from "../src/index.js";

const stored = (value: unknown) => fromWire(toMessage(value as ValueInput, "flow"));
const at = (minute: number) => new Date(Date.UTC(2026, 2, 1, 8, minute));

test("a whole number is an int, unless it is a Double or an int cannot hold it exactly", () => {
  const written = [21, 21n, 21.5, new Double(21), 2 ** 53, -0, -(2n ** 63n)];
  assert.deepEqual(stored(written), [21n, 21n, 21.5, 21, 2 ** 53, -0, -(2n ** 63n)]);
});

test("an int is read as a number only if that loses nothing", () => {
  assert.deepEqual(fromCanonical([2n ** 53n - 1n, 2n ** 53n, 21]), [2 ** 53 - 1, 2n ** 53n, 21]);
});

test("an exact value is written back as it was stored", () => {
  const value = new Map([["a", [21n, 21, 0.5, new Timestamp(1n)]]]);
  assert.deepEqual(stored(fromCanonical(value, true)), value);
});

test("keys are sorted by their UTF-8, and __proto__ is a key like any other", () => {
  const read = fromCanonical(stored(JSON.parse('{"😀": 1, "\uffff": 2, "__proto__": {"a.b": 3}}')));
  assert.equal(JSON.stringify(read), '{"__proto__":{"a.b":3},"\uffff":2,"😀":1}');
});

test("a value that would arrive as something else is refused, with its path", () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const lost = [
    undefined,
    { a: undefined },
    new Array(1),
    new Set([1]),
    Promise.resolve(1),
    () => 1,
  ];
  const changed = [2n ** 63n, "\ud800", { "\ud800": 1 }, new Date(Number.NaN), new Int16Array(1)];
  for (const value of [...lost, ...changed, new Map([[1, 1]])]) {
    assert.throws(() => stored(value), { code: "BAD_VALUE", detail: /^flow: / });
  }
  assert.throws(() => stored([Number.NaN]), { code: "NOT_FINITE" });
  assert.throws(() => stored(cycle), { code: "VALUE_TOO_DEEP" });
});

test("samples are cut at each hour, at each step back, and where the column changes", () => {
  const values = [1, 2.5, 3, 4, 2n ** 60n, 0.5, "off"];
  const minutes = [0, 1, 60, 59, 59, 59, 59];
  const flow = values.map((value, index) => [at(minutes[index] ?? 0), value] as const);
  const { kind } = operations.record("pump-7", { flow });
  assert.equal(kind.case, "record");
  assert.deepEqual(
    kind.value.batches.map((it) => [
      it.timesUs.length,
      ...it.ints,
      ...it.doubles,
      ...it.values.map((each) => fromWire(each)),
    ]),
    [
      [2, 1, 2.5],
      [1, 3n],
      [2, 4n, 2n ** 60n],
      [1, 0.5],
      [1, "off"],
    ],
  );
});

test("a time in seconds, a bare number and an unknown option are refused", () => {
  const update = (options: object) => () =>
    operations.updateTwin("pump-7", { set: { a: 1 }, ...options });
  assert.throws(update({ observedAt: new Date(1_772_352_000) }), { code: "BAD_REQUEST" });
  assert.throws(update({ observedAt: 1_772_352_000_000 }), { code: "BAD_VALUE" });
  assert.throws(update({ readers: ["member:maker"] }), { detail: /no option 'readers'/ });
});

test("a Timestamp converts as a Date does, but compares to the microsecond", () => {
  const after = (us: bigint) => new Timestamp(BigInt(at(0).getTime()) * 1000n + us);
  assert.ok(after(1n) < after(2n) && !(after(1n) >= after(2n)));
  assert.ok(Number(after(1n)) > Number(at(0)) && Number(after(-1n)) < Number(at(0)));
  assert.equal(`${after(250n)}`, "2026-03-01T08:00:00.000250Z");
  assert.deepEqual(new Date(after(999n) as never), at(0));
  assert.throws(() => after(2n ** 53n + 1n) < after(0n), { code: "BAD_VALUE" });
});

test("a Double converts to its number", () => {
  assert.ok(new Double(9) < new Double(10));
  assert.equal(`${new Double(21)} ${JSON.stringify([new Double(21)])}`, "21 [21]");
});

test("values that an interface types compile, and a promise does not", () => {
  interface Position {
    x: number;
  }
  const position: Position = { x: 1 };
  const update = (set: Values) => operations.updateTwin("pump-7", { set });
  assert.deepEqual(update(position), update({ x: 1 }));
  assert.deepEqual(update({ position }), update({ position: { x: 1 } }));
  // @ts-expect-error
  assert.throws(() => update({ x: Promise.resolve(1) }), { code: "BAD_VALUE" });
});
