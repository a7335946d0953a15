/** The rules of sending, against three scripted nodes. No connection is made. */

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { create, type DescMethod, fromBinary } from "@bufbuild/protobuf";
import { bodyOf } from "../src/client/disclosure.js";
import { fromMessage, NotAccepted, NotReached } from "../src/client/failures.js";
import { Ledger } from "../src/client/ledger.js";
import { LightClient } from "../src/client/light-client.js";
import { Nodes } from "../src/client/nodes.js";
import { Reads } from "../src/client/reads.js";
import { Sender } from "../src/client/sender.js";
import { Session } from "../src/client/session.js";
import { PUBLIC_SALT } from "../src/client/signing.js";
import { toHex } from "../src/core/bytes.js";
import { fromWire, toWire } from "../src/core/values.js";
import {
  identityOf,
  LedgerError,
  OutcomeUnknown,
  operations,
  SignedTransaction,
} from "../src/index.js";
import { PathStatus, TransactionStatusSchema } from "../src/v1/ledger_service_pb.js";
import { SignedTransactionSchema, TransactionBodySchema } from "../src/v1/transaction_pb.js";
import { checkSignatures } from "../src/verify/claims/transactions.js";

/** A node's reaction to a transaction: an outcome, an error, or a function that gives one. */
type Reaction = "COMMITTED" | "REJECTED" | Error | (() => Error);

const DOWN = new NotReached("down");
const LOST = new LedgerError("CONNECTION_LOST");
const REFUSED = new NotAccepted("UNKNOWN_SIGNER");
const ADMIN = identityOf("a/admin", new Uint8Array(32));
const RETIRE = { kind: { case: "retireTwin", value: { twinId: "pump-7" } } } as const;

/** Also checks the signatures, with the verifier. */
function statusOf(raw: Uint8Array, outcome: string) {
  const transactionId = checkSignatures(fromBinary(SignedTransactionSchema, raw)).id;
  const code = outcome === "REJECTED" ? "TWIN_RETIRED" : "";
  return create(TransactionStatusSchema, {
    transactionId,
    receipt: { transactionId, outcome, code, height: 7n },
  });
}

/** The nodes a-1, b-1 and c-1 react in this order. They hold every property to be private. */
function consortium(...reactions: Reaction[]) {
  const trusted = ["a-1", "b-1", "c-1"].map((id) => ({ id, address: "", certificates: [] }));
  const nodes = new Nodes(
    { chainId: new Uint8Array(32), nodes: trusted, height: 0, insecure: true },
    ADMIN,
    [],
    true,
  );
  const received: [string, string][] = [];
  for (const [index, node] of nodes.all.entries()) {
    const reaction = reactions[index] ?? "COMMITTED";
    const call = async (
      method: DescMethod,
      request: { transaction: Uint8Array },
      _: unknown,
      onSend?: () => void,
    ) => {
      onSend?.();
      if (reaction === DOWN) throw reaction;
      if (method.name !== "Submit" && reaction === LOST) throw reaction;
      if (method.name !== "Submit") return { statuses: [PathStatus.PRIVATE_NAME] };
      received.push([node.id, toHex(request.transaction)]);
      if (typeof reaction === "string") return { status: statusOf(request.transaction, reaction) };
      throw reaction instanceof Error ? reaction : reaction();
    };
    Object.assign(node, { call, open: async () => committingStream() });
  }
  const session = new Session(nodes, Number.POSITIVE_INFINITY);
  const ledger = new Ledger(
    new Sender(session, new Reads(session, new LightClient(session, undefined), false)),
  );
  return { ledger, nodes, received, asked: () => received.map(([id]) => id).join() };
}

function committingStream() {
  let sequence = 0n;
  const stream = new EventEmitter();
  const resultOf = (raw: Uint8Array) => ({
    sequence: sequence++,
    result: { case: "status", value: statusOf(raw, "COMMITTED") },
  });
  const write = ({ transactions }: { transactions: Uint8Array[] }) =>
    setImmediate(() => stream.emit("data", { results: transactions.map(resultOf) }));
  return Object.assign(stream, { write, cancel() {} });
}

test("the same bytes go to the next node when an answer is lost", async () => {
  const { ledger, received, asked } = consortium(LOST);
  assert.equal((await ledger.submit(RETIRE)).cursor, "7:0");
  assert.equal(asked(), "a-1,b-1");
  assert.equal(received[0]?.[1], received[1]?.[1]);
});

test("one node's rejection is overruled, and that of two members is final", async () => {
  assert.equal((await consortium("REJECTED").ledger.submit(RETIRE)).committed, true);
  const { ledger, asked } = consortium("REJECTED", "REJECTED");
  await assert.rejects(ledger.submit(RETIRE), { name: "Rejected", code: "TWIN_RETIRED" });
  assert.equal(asked(), "a-1,b-1");
});

test("a rejection that no other node can confirm leaves the outcome unknown", async () => {
  await assert.rejects(consortium("REJECTED", DOWN, DOWN).ledger.submit(RETIRE), OutcomeUnknown);
});

test("a refusal is the outcome only if no node may have the transaction", async () => {
  await assert.rejects(consortium(DOWN, REFUSED, REFUSED).ledger.submit(RETIRE), REFUSED);
  await assert.rejects(consortium(LOST, REFUSED, REFUSED).ledger.submit(RETIRE), OutcomeUnknown);
  const { ledger } = consortium(REFUSED, REFUSED);
  const restored = SignedTransaction.fromBytes((await ledger.sign(RETIRE)).bytes);
  await assert.rejects(ledger.send(restored), OutcomeUnknown);
});

test("a refused caller may have revoked itself with this very transaction", async () => {
  const refusal = new NotAccepted("TOKEN_REFUSED");
  const revoke = { kind: { case: "revokeIdentity", value: { identity: ADMIN.name } } } as const;
  await assert.rejects(consortium(refusal, refusal).ledger.submit(RETIRE), refusal);
  await assert.rejects(consortium(refusal, refusal).ledger.submit(revoke), OutcomeUnknown);
});

test("an abort leaves the outcome unknown only after sending, and send then settles it", async () => {
  const abort = new AbortController();
  const { ledger, asked } = consortium(() => {
    abort.abort();
    return LOST;
  });
  const error = await ledger.submit(RETIRE, { signal: abort.signal }).catch((failure) => failure);
  assert.ok(error instanceof OutcomeUnknown);
  await assert.rejects(ledger.submit(RETIRE, { signal: abort.signal }), { name: "AbortError" });
  assert.equal(asked(), "a-1");
  assert.equal((await ledger.send(error.transaction)).transactionId, error.transaction.id);
});

test("a plain value for a private path reaches no other member's node", async () => {
  const { ledger, asked } = consortium(DOWN);
  const write = ledger.twins.update("pump-7", { set: { price: 4200 } });
  await assert.rejects(write, {
    name: "Rejected",
    code: "PROPERTY_IS_PRIVATE",
    nextStep: /pass public: true/,
  });
  assert.equal(asked(), "");
});

test("many transactions are declared public at once", async () => {
  const items = [operations.updateTwin("pump-7", { set: { price: 4200 } })];
  const results = await Array.fromAsync(consortium().ledger.submitMany(items, { public: true }));
  const salts = results.map(({ transaction }) => bodyOf(transaction).salt.subarray(0, 4));
  assert.deepEqual(salts.map(toHex), [toHex(PUBLIC_SALT)]);
});

test("a third of the members, and at least two, must agree on what is private", () => {
  const enough = (members: number) => {
    const ids = Array.from({ length: members }, (_, number) => `m${number}-1`);
    const nodes = [...ids, "m0-2"].map((id) => ({ id, address: "", certificates: [] }));
    const profile = { chainId: new Uint8Array(32), nodes, height: 0, insecure: true };
    return new Nodes(profile, ADMIN, ["m0-1"], false).enough;
  };
  assert.deepEqual([1, 2, 6, 7, 9, 10].map(enough), [2, 2, 2, 3, 3, 4]);
});

test("a message that protobuf would silently alter is not signed", async () => {
  const sign = (value: object) => consortium().ledger.sign({ kind: { case: "createTwin", value } });
  await assert.rejects(sign({ twin_id: "pump-7" }), { code: "UNKNOWN_FIELD" });
  await assert.rejects(sign({ model: "\ud800" }), { code: "BAD_VALUE" });
  await assert.rejects(sign({ model: 7 }), { code: "BAD_REQUEST" });
  await assert.rejects(sign({ changes: [{ change: { set: {} } }] }), { code: "UNKNOWN_FIELD" });
});

test("concurrent transactions share one signature of each author", async () => {
  const { ledger } = consortium();
  let signatures = 0;
  const sign = async (message: Uint8Array) => {
    signatures++;
    return ADMIN.sign(message);
  };
  const authors = [{ ...ADMIN, sign }, identityOf("b/admin", new Uint8Array(32).fill(1))];
  const signed = await Promise.all([1, 2, 3, 4, 5].map(() => ledger.sign(RETIRE, { authors })));
  assert.equal(signatures, 1);
  for (const { id, bytes } of signed) assert.equal(toHex(statusOf(bytes, "").transactionId), id);
});

test("many transactions stay within the window, and an error follows their results", async () => {
  let made = 0;
  function* items() {
    while (made < 10) yield operations.createTwin(`pump-${made++}`);
    throw new Error("the source failed");
  }
  const positions: number[] = [];
  await assert.rejects(async () => {
    for await (const { position, receipt } of consortium().ledger.submitMany(items(), {
      window: 3,
    })) {
      positions.push(receipt ? position : -1);
      assert.ok(made <= positions.length + 3);
    }
  }, /the source failed/);
  assert.deepEqual(positions.sort(), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
});

test("only well-formed fields of a node are kept", () => {
  const fields = { twin: "pump-7", "No name": "x" };
  const error = fromMessage({ code: "PROPERTY_IS_PRIVATE", message: "price", fields }, 0);
  assert.deepEqual(error.fields, { twin: "pump-7" });
});

/** The twin `fan` has the model Fan;1. Its mode `eco` is 1 there, and 2 in Fan;2. */
function withFan() {
  const { ledger, nodes } = consortium();
  const sent: unknown[] = [];
  let model = "dtmi:a:Fan;1";
  const call = async (
    { name }: DescMethod,
    request: { transaction: Uint8Array; modelId: string },
  ) => {
    if (name === "ListTwins") return { twins: [{ twinId: "fan", model }] };
    if (name === "GetModel") {
      const values = [
        { name: "eco", value: toWire(BigInt(request.modelId.slice(-1))) },
        { name: "off", value: toWire(0n) },
      ];
      const quantity = { schema: { kind: { case: "complex", value: 0 } } };
      const contents = [{ name: "mode", kind: { case: "property", value: { quantity } } }];
      const schemas = [{ kind: { case: "enum", value: { values } } }];
      return { record: { model: { extends: [], contents, schemas } } };
    }
    if (name !== "Submit") return { height: 7n };
    const { body } = fromBinary(SignedTransactionSchema, request.transaction);
    for (const { kind } of fromBinary(TransactionBodySchema, body).operations) {
      if (kind.case === "migrateTwin")
        model = await new Promise((end) => setImmediate(end, kind.value.model));
      const change = kind.case === "updateTwin" ? kind.value.changes[0]?.change : undefined;
      if (change?.case === "set") sent.push(fromWire(change.value));
    }
    return { status: statusOf(request.transaction, "COMMITTED") };
  };
  for (const node of nodes.all) Object.assign(node, { call });
  const set = (mode: string | bigint) =>
    ledger.submit(operations.updateTwin("fan", { set: { mode } }));
  const migrate = () =>
    ledger.submit({
      kind: { case: "migrateTwin", value: { twinId: "fan", model: "dtmi:a:Fan;2" } },
    });
  return { sent, set, migrate };
}

test("a write that waits for a look-up is not overtaken by a later one to its twin", async () => {
  const { sent, set, migrate } = withFan();
  await migrate();
  await Promise.all([set("eco"), set(0n)]);
  assert.deepEqual(sent, [2n, 0n]);
});

test("no value is converted while a migration may take effect", async () => {
  const { sent, set, migrate } = withFan();
  await Promise.all([migrate(), set("eco")]);
  await set("eco");
  assert.deepEqual(sent, ["eco", 2n]);
});
