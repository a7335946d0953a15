/** The driver of the TypeScript client: see ../drivers.py, and its reference ../python_driver.py. */

import { deepStrictEqual } from "node:assert";
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import { fromBinary } from "@bufbuild/protobuf";
import * as tl from "@twinledger/client";
import { OperationSchema } from "@twinledger/client/v1/operation_pb";
import { fromJson, toJson } from "./values.js";

type Texts = "call" | "profile" | "key" | "twin" | "name" | "target" | "prefix" | "transaction";
type Numbers = "id" | "client" | "count" | "window" | "twins" | "size" | "within_seconds";

/** The arguments of all calls. */
type Request = Record<Texts, string> &
  Record<Numbers, number> &
  Record<"names" | "operations", string[]> &
  Partial<Record<"model" | "error" | "after", string>> &
  Partial<Record<"signer" | "allow_implausible" | "discover" | "verify" | "certified", boolean>> &
  Partial<Record<"expected_version" | "after_version", number>> &
  Partial<Record<"public" | "with_parts" | "keeps_custody" | "grants_writes", boolean>> &
  Partial<Record<"note" | "reservation", string>> &
  Partial<Record<"timeout_seconds" | "lifetime_seconds", number>> &
  Pick<tl.operations.Update, "set" | "desired" | "increment" | "delete"> &
  Pick<tl.operations.Relation, "properties"> & {
    receiver: string;
    number: number;
    seen?: number;
    rules?: string[];
    kind: keyof typeof ESCAPES;
    samples: tl.operations.Samples;
    value?: tl.ValueInput;
    observed_at?: tl.Time;
  };

const ESCAPES = {
  twin: [tl.escapeTwinId, tl.twinName],
  path: [tl.escapePath, tl.pathName],
  relationship: [tl.escapeRelationship, tl.relationshipName],
} as const;

const ledgers = new Map<number, tl.Ledger>();
const watches = new Map<number, AsyncIterator<tl.TwinUpdate, void>>();
const transactions = new Map<string, tl.SignedTransaction>();

const CALLS: Record<string, (ledger: tl.Ledger, request: Request) => Promise<unknown>> = {
  close: (ledger) => ledger.close(),
  create: ({ twins }, { twin, model, set, desired }) =>
    twins.create(twin, { model, set, desired }).then(receiptJson),
  async update({ twins }, request) {
    const { twin, set, desired, increment, expected_version, observed_at } = request;
    const changes = { set, desired, increment, delete: request.delete };
    const options = {
      expectedVersion: expected_version,
      observedAt: observed_at,
      public: request.public,
    };
    return receiptJson(await twins.update(twin, { ...changes, ...options, ...timeout(request) }));
  },
  relate: ({ twins }, { twin, name, target, properties }) =>
    twins.relate(twin, name, target, { properties }).then(receiptJson),
  async record({ twins }, { twin, samples, public: isPublic }) {
    await twins.record(twin, samples, { public: isPublic });
  },
  async command({ twins }, { twin, name, value, within_seconds }) {
    const outcome = await twins.command(twin, name, value, { withinMs: within_seconds * 1000 });
    return { status: outcome.status, result: toJson(outcome.result), error: outcome.error ?? "" };
  },
  async answer({ twins }, { twin, value, error }) {
    for await (const request of twins.commands(twin)) {
      await twins.answer(request, error ? { error } : { result: value });
      return { name: request.name, value: toJson(request.value) };
    }
    throw new Error("the requests have ended");
  },
  async submit(ledger, request) {
    const options = { certified: request.certified, ...timeout(request) };
    return receiptJson(await ledger.submit(request.operations.map(parsed), options));
  },
  async submit_many(ledger, { operations }) {
    const results = [];
    for await (const { position, receipt, error } of ledger.submitMany(operations.map(parsed))) {
      results[position] = error ? { error: errorJson(error) } : receiptJson(receipt);
    }
    return results;
  },
  async benchmark(ledger, { count, window, twins, size }) {
    const noise = randomBytes(count * size);
    function* items() {
      for (let number = 0; number < count; number++) {
        const twin = `bench-${String(number % twins).padStart(4, "0")}`;
        const value = noise.subarray(number * size, (number + 1) * size);
        yield tl.operations.updateTwin(twin, { set: { value } });
      }
    }
    for await (const { error } of ledger.submitMany(items(), { window })) {
      if (error) throw error;
    }
  },
  async sign(ledger, { operations, lifetime_seconds }) {
    const lifetimeMs = lifetime_seconds && lifetime_seconds * 1000;
    const signed = await ledger.sign(operations.map(parsed), { lifetimeMs });
    transactions.set(signed.id, signed);
    return { id: signed.id, raw: Buffer.from(signed.bytes).toString("hex") };
  },
  send: (ledger, { transaction }) =>
    ledger.send(known(transactions.get(transaction))).then(receiptJson),
  async transaction(ledger, { transaction }) {
    const { receipt } = await ledger.transaction(transaction);
    return receipt && receiptJson(receipt);
  },
  get: ({ twins }, { twin }) => twins.get(twin).then(twinJson),
  list: ({ twins }, { prefix }) => Array.fromAsync(twins.list({ prefix }), twinJson),
  history: ({ twins }, { twin, after_version }) =>
    Array.fromAsync(twins.history(twin, { afterVersion: after_version }), updateJson),
  hand_over: ({ twins }, { twin, receiver, observed_at, note, with_parts }) =>
    twins.handOver(twin, receiver, { at: observed_at, note, withParts: with_parts }),
  sell: ({ twins }, { twin, receiver, rules, keeps_custody, grants_writes }) =>
    twins.sell(twin, receiver, { rules, keepsCustody: keeps_custody, grantsWrites: grants_writes }),
  custodian: ({ twins }, { twin }) => twins.custodian(twin),
  waiting: async ({ approvals }) =>
    (await approvals.open()).map((it) => [it.number, it.waitsForYou]),
  async approval({ approvals }, { number }) {
    const read: tl.ApprovalDetails = JSON.parse(JSON.stringify(await approvals.get(number)));
    const { status, asker, reason, parties } = read;
    const conditions = read.conditions.map((it) => [
      it.twinId,
      it.alarms.map((alarm) => alarm.name),
      it.hasHiddenAlarms,
      it.partsLeft,
    ]);
    return { status, asker, reason, parties, alarm_height: read.alarmHeight, conditions };
  },
  async approve({ approvals }, { number, seen, reservation, certified }) {
    const options = { seen, reservation, certified };
    return (await approvals.approve(await approvals.get(number), options)).status;
  },
  decline: async ({ approvals }, { number, note }) =>
    (await approvals.decline(await approvals.get(number), { reason: note })).status,
  async watch({ twins }, { client, prefix, after }) {
    watches.set(client, await twins.watch({ prefix, after }));
  },
  async watched(_, { client, count }) {
    const updates = [];
    while (updates.length < count) {
      updates.push(updateJson(known((await watches.get(client)?.next())?.value ?? undefined)));
    }
    return updates;
  },
};

function known<T>(item: T | undefined): T {
  if (item === undefined) throw new Error("the driver has no such thing");
  return item;
}

function timeout({ timeout_seconds }: Request) {
  return { timeoutMs: timeout_seconds && timeout_seconds * 1000 };
}

function parsed(message: string) {
  return fromBinary(OperationSchema, Buffer.from(message, "hex"));
}

function receiptJson({ transactionId, height, cursor, events }: tl.Receipt) {
  const listed = events.map(({ kind, subject, version }) => [kind, subject, version]);
  return { transaction: transactionId, height, cursor, events: listed };
}

function twinJson(twin: tl.Twin) {
  // Only `exact` tells 13.0 from 13. The plain values must be the same otherwise.
  const values = (section: "reported" | "desired") => {
    const own = twin.properties.filter((each) => each.section === section);
    const by = (field: "value" | "exact") =>
      Object.fromEntries(own.map((each) => [tl.pathName(each.path), each[field]]));
    deepStrictEqual(twin[section], by("value"));
    return toJson(by("exact"));
  };
  const { id, name, model, owner, version } = twin;
  return {
    ...{ id, name, model, owner, version },
    reported: values("reported"),
    desired: values("desired"),
    relationships: twin.relationships.map((it) => [
      tl.escapeRelationship(it.name),
      it.targetId,
      toJson(it.properties),
    ]),
    series: twin.series.map((it) => [tl.escapePath(it.name), it.count, toJson(it.value)]),
  };
}

function updateJson(update: tl.TwinUpdate) {
  if (update.withheld) throw new tl.LedgerError("ACCESS_DENIED", "the update is withheld");
  return {
    twin: update.twinId,
    version: update.version,
    transaction: update.origin.transactionId,
    cursor: update.cursor,
    changes: update.changes.map((it) => [it.action, it.section, it.path, toJson(it.value)]),
  };
}

function errorJson(error: unknown) {
  const { Rejected, Expired, OutcomeUnknown, LedgerError } = tl;
  if (error instanceof OutcomeUnknown) transactions.set(error.transaction.id, error.transaction);
  const types = [Rejected, Expired, OutcomeUnknown, LedgerError];
  return {
    type: types.find((type) => error instanceof type)?.name ?? "Error",
    code: error instanceof LedgerError ? error.code : "",
    message: String(error),
    fields: error instanceof LedgerError ? error.fields : {},
    height: error instanceof Rejected ? error.receipt.height : 0,
    transaction: error instanceof OutcomeUnknown ? error.transaction.id : "",
  };
}

function escaped(kind: Request["kind"], name: string) {
  const [toLedger, toOwn] = ESCAPES[kind];
  try {
    return [toLedger(name), toOwn(toLedger(name))];
  } catch (error) {
    return [errorJson(error).code];
  }
}

/** Returns a signer that stands for a key which is kept elsewhere. */
async function remoteKey(file: string): Promise<tl.Identity> {
  const key = await tl.loadIdentity(file);
  return { name: key.name, publicKey: key.publicKey, sign: async (message) => key.sign(message) };
}

async function run(request: Request): Promise<unknown> {
  const { id, call, client, key, discover, verify } = request;
  if (call === "escape") return request.names.map((name) => escaped(request.kind, name));
  if (call !== "connect") return known(CALLS[call])(known(ledgers.get(client)), request);
  const identity = request.signer ? await remoteKey(key) : key;
  const profile = await tl.loadProfile(request.profile);
  const options = { discover, verify, allowImplausible: request.allow_implausible };
  ledgers.set(id, await tl.connect({ profile, identity, ...options, ...timeout(request) }));
  return id;
}

for await (const line of createInterface({ input: process.stdin })) {
  const request: Request = JSON.parse(line, fromJson);
  run(request)
    .then(
      (result = null) => ({ result }),
      (error) => ({ error: errorJson(error) }),
    )
    .then((answer) => console.log(JSON.stringify({ id: request.id, ...answer })));
}
process.exit();
