/** Reads, iterators and the checks of arguments, against scripted nodes. No connection is made. */

import assert from "node:assert/strict";
import { getEventListeners, getMaxListeners } from "node:events";
import { Readable } from "node:stream";
import { test } from "node:test";
import { create, type DescMethod } from "@bufbuild/protobuf";
import { Ledger } from "../src/client/ledger.js";
import { LightClient } from "../src/client/light-client.js";
import { type Limit, sleep } from "../src/client/limit.js";
import { Nodes } from "../src/client/nodes.js";
import { Reads } from "../src/client/reads.js";
import { Sender } from "../src/client/sender.js";
import { Session } from "../src/client/session.js";
import {
  identityOf,
  LedgerError,
  type OperationInput,
  operations,
  Timestamp,
  type TwinUpdate,
  valueMessage,
} from "../src/index.js";
import { TwinSchema, TwinUpdateSchema } from "../src/v1/twin_service_pb.js";

const SET = operations.updateTwin("pump-7", { set: { flow: 1 } });
const [origin, value] = [{}, valueMessage(1, "")];
const REQUEST = { twinId: "pump-7", name: "start", number: 2 };

function update(version: number, height: number, index = 0, operation: OperationInput = SET) {
  const origin = { cursor: { height: BigInt(height), index } };
  return create(TwinUpdateSchema, {
    twinId: "pump-7",
    version: BigInt(version),
    origin,
    operation,
  });
}

/** Both nodes have this twin and these updates, two to a page. A watch fails at those in `lost`. */
function scripted(twin: object = {}, updates = [update(1, 5), update(2, 5)], lost: string[] = []) {
  const trusted = ["a-1", "b-1"].map((id) => ({ id, address: "", certificates: [] }));
  const profile = { chainId: new Uint8Array(32), nodes: trusted, height: 0, insecure: true };
  const nodes = new Nodes(profile, identityOf("a/admin", new Uint8Array(32)), [], true);
  const calls: string[] = [];
  for (const node of nodes.all) {
    const call = async ({ name }: DescMethod, { afterVersion = 0n }) => {
      calls.push(name);
      const state = create(TwinSchema, { twinId: "pump-7", owner: "a", ...twin });
      const page = updates.slice(Number(afterVersion)).slice(0, 2);
      const currentVersion = BigInt(updates.length);
      return { twin: state, twins: [state], height: 9n, updates: page, currentVersion };
    };
    async function* read(_: unknown, { after }: { after: { height: bigint } }, limit: Limit) {
      calls.push(`Watch ${node.id}`);
      if (lost.includes(node.id)) throw new LedgerError("CONNECTION_LOST");
      if (after.height < 5) yield { updates };
      await sleep(2 ** 30, limit.signal);
    }
    Object.assign(node, { call, read });
  }
  const session = new Session(nodes, 60_000);
  const reads = new Reads(session, new LightClient(session, undefined), false);
  const ledger = new Ledger(new Sender(session, reads));
  return { ledger, twins: ledger.twins, calls };
}

const all = (updates: AsyncIterable<TwinUpdate>): Promise<TwinUpdate[]> =>
  Readable.from(updates).toArray();

test("an error that is thrown into a watch comes back, and no node is blamed", async () => {
  const { twins, calls } = scripted();
  const [watch, mine] = [await twins.watch({ after: "0:0" }), new Error("mine")];
  assert.equal((await watch.next()).value?.version, 1);
  await assert.rejects(watch.throw(mine), mine);
  assert.equal((await watch.next()).done, true);
  assert.deepEqual(calls, ["Watch a-1"]);
});

test("ending an iterator ends the next that is waiting", { timeout: 5000 }, async () => {
  const { ledger, twins } = scripted();
  const never = { [Symbol.asyncIterator]: () => ({ next: () => new Promise<never>(() => {}) }) };
  const watch = await twins.watch({ after: "9:0" });
  for (const iterator of [watch, twins.commands("pump-7"), ledger.submitMany(never)]) {
    const waiting = iterator.next();
    await new Promise(setImmediate);
    await iterator.return();
    assert.equal((await waiting).done, true);
  }
});

test("a watch moves to the next node, and fails if none serves it in time", async () => {
  const watch = await scripted({}, undefined, ["a-1"]).twins.watch({ after: "0:0" });
  assert.equal((await watch.next()).value?.version, 1);
  await watch.return();
  const { twins } = scripted({}, undefined, ["a-1", "b-1"]);
  const unserved = await twins.watch({ after: "0:0", timeoutMs: 20 });
  await assert.rejects(unserved.next(), { code: "CONNECTION_LOST" });
});

test("a history's cursor skips no update of its transaction, even at a page's end", async () => {
  const updates = [update(1, 4), update(2, 5, 3), update(3, 5, 3), update(4, 6), update(5, 6)];
  const history = await all(scripted({}, updates).twins.history("pump-7"));
  assert.deepEqual(
    history.map((each) => `${each.version} ${each.cursor}`),
    ["1 4:0", "2 5:2", "3 5:3", "4 5:4294967295", "5 6:0"],
  );
});

test("a correction says so and lists its samples, also in JSON", async () => {
  const changes = [
    { timeUs: 1n, oldValue: value, change: { case: "newValue", value: valueMessage(2.5, "") } },
    { timeUs: 2n, oldValue: value, change: { case: "withdraw", value: true } },
  ] as const;
  const correction = { series: "W_.E4rme", changes: [...changes] };
  const updates = [update(1, 5, 0, { kind: { case: "correctSamples", value: correction } })];
  const [read] = await all(scripted({}, updates).twins.history("pump-7"));
  assert.ok(read && !read.withheld);
  assert.deepEqual(read.corrected, {
    Wärme: [
      { time: new Timestamp(1n), oldValue: 1, withdrawn: false, newValue: 2.5 },
      { time: new Timestamp(2n), oldValue: 1, withdrawn: true },
    ],
  });
  assert.equal(JSON.parse(JSON.stringify(read)).kind, "correctSamples");
});

test("every name is an own name", async () => {
  const twin = await scripted({
    series: [{ name: "W_.E4rme", value, origin }],
    commands: [{ name: "Start_.20pump", value, result: value, origin }],
    relationships: [{ name: "feeds__20into", origin }],
  }).twins.get("pump-7");
  const names = [...twin.series, ...twin.commands, ...twin.relationships].map(({ name }) => name);
  assert.deepEqual(names, ["Wärme", "Start pump", "feeds into"]);
});

test("the last public sample of a private series never passes for the latest", async () => {
  const series = ["battery", "pulse"].map((name) => ({ name, value, origin }));
  const twin = await scripted({ series, privateSeries: [{ name: "pulse" }] }).twins.get("pump-7");
  assert.deepEqual([twin.partial, twin.series.map(({ name }) => name)], [true, ["battery"]]);
});

test("private samples never pass for none", async () => {
  const binding = update(1, 5, 0, { kind: { case: "bindSeries", value: {} } });
  const segment = update(0, 5, 1, { kind: { case: "commitSegment", value: {} } });
  const { twins } = scripted({}, [binding, { ...segment, twinId: "" }]);
  const seen: [string, boolean][] = [];
  for await (const { twinId, withheld } of await twins.watch({ ids: ["pump-7"], after: "4:0" })) {
    if (seen.push([twinId, withheld]) === 2) break;
  }
  assert.deepEqual(seen, [
    ["pump-7", true],
    ["", true],
  ]);
});

test("an erased path is listed as private until its owner publishes it", async () => {
  const contents = [{ path: "reported/price", holders: [{ member: "a" }] }]; // erased: no readers
  const properties = [{ path: "price", value, origin }];
  for (const [twin, isPublic] of [
    [{ contents }, false],
    [{ contents, properties, owner: "b" }, false],
    [{ contents, properties }, true],
    [{ contents: [{ path: "reported/price" }], properties, owner: "b" }, true],
  ] as const) {
    const { privatePaths } = await scripted(twin).twins.get("pump-7");
    assert.deepEqual(privatePaths, isPublic ? [] : ["reported/price"]);
  }
});

test("a device's failure never passes for success, nor a promise for options", async () => {
  const { twins, calls } = scripted();
  const answers = [{ error: undefined }, { error: "" }, { error: new Error("jam") }, new Date()];
  for (const answer of [...answers, new Error("jam"), Promise.resolve({ error: "jam" })]) {
    await assert.rejects(twins.answer(REQUEST, answer as object), { code: "BAD_REQUEST" });
  }
  await assert.rejects(twins.create("a", Promise.resolve({}) as object), { detail: /not Promise/ });
  assert.deepEqual(calls, []);
});

test("a surplus argument is refused", async () => {
  const { twins, calls } = scripted();
  const surplus = ["pump-7", { set: { a: 1 } }, { expectedVersion: 1 }];
  for (const call of [twins.update, twins.get, twins.history, operations.updateTwin]) {
    await assert.rejects(async () => Reflect.apply(call, twins, surplus), { detail: /too many/ });
  }
  assert.deepEqual(calls, []);
});

test("any number of calls share a signal without a warning, and leave no listener", async () => {
  const [{ twins }, { signal }] = [scripted(), new AbortController()];
  await Promise.all(Array.from({ length: 11 }, () => all(twins.history("pump-7", { signal }))));
  assert.notEqual(getMaxListeners(signal), 10);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});
