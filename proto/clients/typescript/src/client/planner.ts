/**
 * Fits a draft to its twins' models before it is signed.
 *
 * Only the own member's node is asked, since the answers change what is signed, and a simulation
 * shows the values. Without an answer the draft is sent as it is.
 */

import { isDeepStrictEqual } from "node:util";
import { fromBinary } from "@bufbuild/protobuf";
import { fromHex } from "../core/bytes.js";
import type { CanonicalValue } from "../core/canonical.js";
import { attempt, fail, type LedgerError } from "../core/errors.js";
import { writeMessage } from "../core/messages.js";
import { fromWire, toWire } from "../core/values.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { LedgerService } from "../v1/ledger_service_pb.js";
import type { Quantity } from "../v1/model_pb.js";
import { type Operation, OperationSchema, Section } from "../v1/operation_pb.js";
import { TransactionBodySchema } from "../v1/transaction_pb.js";
import { TwinService } from "../v1/twin_service_pb.js";
import type { Value } from "../v1/value_pb.js";
import { type Attempt, LATE_MS } from "./attempts.js";
import { rejectionOf } from "./failures.js";
import { ValueType } from "./fitting.js";
import { RegisteredModels } from "./labels.js";
import { Limit } from "./limit.js";
import { type RemoteNode, SPARED_MS } from "./nodes.js";
import { receiptOf } from "./records.js";
import type { Session } from "./session.js";
import type { Deliveries, Draft, ModelChange } from "./signing.js";

const TWINS_MAX = 200_000;
const MODELS_MAX = 256;
const SEGMENTS_MAX = 64;
const ASKED_MAX = 100;
/** The age of an answer that may change a value. A migration may give a name another value. */
const FRESH_MS = 1_000;
const SAMPLE_LEAD_US_MAX = 600_000_000n;
const WITH_VALUES = /^((create|update|migrate)Twin|record|(send|answer)Command)$/;

/** A model's types by slot and path, such as `desired/motor/speed`. */
type Model = Map<string, ValueType>;

export class Planner {
  /** What each twin had at a time. It is kept until a write to the twin fails. */
  readonly #twins = new Map<string, { model: string; readAt: number }>();
  readonly #models = new Map<string, Model | Promise<Model | undefined>>();
  /** Each twin's creations and migrations that may yet take effect. */
  readonly #pending = new Map<string, Set<ModelChange>>();
  /** For each twin with unfinished plans, the end of them all. */
  readonly #lastPlans = new Map<string, Promise<unknown>>();
  /** The question that has not begun, which concurrent calls join. */
  #next: { ids: Set<string>; answered: Promise<boolean | undefined> } | undefined;
  #sparedUntil = 0;
  readonly #registered: RegisteredModels;

  constructor(readonly session: Session) {
    this.#registered = new RegisteredModels(session);
  }

  /**
   * Fits a draft. Returns the refusal of a value, its time or a label; any other is the ledger's.
   * Plans for one twin run at once, to share questions, but end in the order of the calls.
   */
  plan(draft: Draft, limit: Limit): Promise<LedgerError | undefined> {
    const twins = draft.operations.flatMap(twinsOf);
    const earlier = twins.flatMap((id) => this.#lastPlans.get(id) ?? []);
    this.begin(draft.deliveries);
    const planned = this.#plan(draft, limit).then(async (rejection) => {
      if (earlier.length) await waitFor(Promise.all(earlier), limit);
      return rejection;
    });
    const last: Promise<void> = Promise.allSettled([planned, ...earlier]).then(([own]) => {
      if (own.status === "rejected" || own.value) this.end(draft.deliveries);
      for (const id of twins) if (this.#lastPlans.get(id) === last) this.#lastPlans.delete(id);
    });
    for (const id of twins) this.#lastPlans.set(id, last);
    return planned;
  }

  /** Notes that a transaction may change its twins' models at any time until `end`. */
  begin({ modelChanges }: Deliveries): void {
    for (const change of modelChanges) {
      this.#pending.getOrInsert(change.twinId, new Set()).add(change);
    }
  }

  end({ modelChanges }: Deliveries, isCommitted = false): void {
    for (const change of modelChanges) {
      if (isCommitted) this.#note(change.twinId, change.model, -Infinity);
      else this.#twins.delete(change.twinId);
      const pending = this.#pending.get(change.twinId);
      if (pending?.delete(change) && !pending.size) this.#pending.delete(change.twinId);
    }
  }

  async #plan(draft: Draft, limit: Limit): Promise<LedgerError | undefined> {
    const refusal = draft.labels.length && (await this.#registered.refusal(draft.labels, limit));
    if (refusal) return refusal;
    const first = await this.#fit(draft, draft.operations, -Infinity, limit);
    if (!first?.isDoubtful && !first?.changes.length) return undefined;
    const body = fromBinary(TransactionBodySchema, draft.body); // the caller's messages stay
    const fitting = await this.#fit(draft, body.operations, performance.now() - FRESH_MS, limit);
    for (const change of fitting?.changes ?? []) change();
    draft.encode(body);
    if (!fitting?.isDoubtful) return undefined;
    const operations = body.operations.map((each) => writeMessage(OperationSchema, each));
    const verdict = this.#askOwn(async (node, each) => {
      await linearize(node, each);
      const request = { operations, isPublic: draft.isPublic === true };
      const { receipt } = await node.call(LedgerService.method.simulate, request, each);
      if (receipt?.code !== "MODEL_VIOLATION" && receipt?.code !== "BAD_SAMPLE_TIME") return;
      const unsigned = { ...receipt, transactionId: fromHex(draft.id), height: 0n };
      return rejectionOf(receipt, receiptOf(unsigned));
    });
    return waitFor(verdict, limit);
  }

  forget(operations: readonly Operation[]): void {
    for (const operation of operations) this.#twins.delete(targetOf(operation));
  }

  /** Fits by the models that twins had at a time or later, if those can be read. */
  async #fit(draft: Draft, operations: readonly Operation[], since: number, limit: Limit) {
    const wanted: string[] = [];
    for (const operation of operations) {
      const [id, model] = [targetOf(operation), newModelOf(operation)];
      const known = this.#twins.get(id);
      if (model !== undefined) this.#note(id, model, -Infinity);
      else if (id && !(known && known.readAt >= since)) wanted.push(id);
    }
    if (wanted.length && !(await waitFor(this.#lookUp(wanted), limit))) return undefined;
    const [fitting, models] = [new Fitting(), new Map<string, string>()];
    for (const operation of operations) {
      const [twin, { kind }] = [targetOf(operation), operation];
      const id = newModelOf(operation) ?? models.get(twin) ?? this.#modelOf(twin, draft, since);
      models.set(twin, id);
      let model = id.startsWith("dtmi:") ? this.#model(id) : undefined;
      if (model instanceof Promise) model = await waitFor(model, limit);
      if (model) fitting.add(model, operation);
      for (const { timesUs } of kind.case === "record" ? kind.value.batches : []) {
        fitting.isDoubtful ||= (timesUs.at(-1) ?? 0n) > this.session.nowUs + SAMPLE_LEAD_US_MAX;
      }
    }
    return fitting;
  }

  /** Returns the model that a draft will meet; empty if that is uncertain. */
  #modelOf(twinId: string, { deliveries }: Draft, since: number): string {
    const known = this.#twins.get(twinId);
    if (!known || known.readAt < since) return "";
    for (const change of this.#pending.get(twinId) ?? []) {
      if (change.model !== known.model && !deliveries.modelChanges.includes(change)) return "";
    }
    return known.model;
  }

  #note(twinId: string, model: string, readAt: number): void {
    if (this.#twins.size >= TWINS_MAX) this.#twins.clear();
    this.#twins.set(twinId, { model, readAt });
  }

  #lookUp(twinIds: string[]): Promise<boolean | undefined> {
    const ids = this.#next?.ids ?? new Set<string>();
    for (const id of twinIds) ids.add(id);
    const ask = () => {
      this.#next = undefined;
      const before = new Map([...ids].map((id) => [id, this.#twins.get(id)]));
      return this.#askOwn((node, limit) => this.#list(before, node, limit));
    };
    this.#next ??= { ids, answered: new Promise(setImmediate).then(ask) };
    return this.#next.answered;
  }

  /** Reads twins' models. A change that was noted meanwhile may be newer than the answer. */
  async #list(before: Map<string, unknown>, node: RemoteNode, limit: Limit): Promise<true> {
    const left = [...before.keys()];
    while (left.length) {
      const twinIds = left.splice(0, ASKED_MAX);
      const request = { twinIds, pageSize: twinIds.length };
      const { twins } = await node.call(TwinService.method.listTwins, request, limit);
      const models = new Map(twins.map(({ twinId, model }) => [twinId, model]));
      for (const id of twinIds) {
        const known = this.#twins.get(id);
        if (!known || known === before.get(id))
          this.#note(id, models.get(id) ?? "", performance.now());
      }
    }
    return true;
  }

  /** Returns a model, or the read of it that concurrent calls share. */
  #model(id: string): Model | Promise<Model | undefined> {
    const known = this.#models.get(id);
    if (known) return known;
    if (this.#models.size >= MODELS_MAX) this.#models.clear();
    const reading = this.#askOwn((node, limit) => readModel(id, node, limit));
    this.#models.set(id, reading);
    reading.then((model) => (model ? this.#models.set(id, model) : this.#models.delete(id)));
    return reading;
  }

  /** Returns the answer of the own member's node, if any. A silent one is spared for a while. */
  async #askOwn<T>(ask: Attempt<T>): Promise<T | undefined> {
    const [own, startedAt] = [this.session.nodes.first((node) => node.isOwn), performance.now()];
    if (!own || startedAt < this.#sparedUntil) return undefined;
    try {
      const limit = new Limit(2 * LATE_MS);
      await this.session.catchUp(own, limit);
      return await ask(own, limit);
    } catch {
      if (performance.now() - startedAt >= LATE_MS) this.#sparedUntil = startedAt + SPARED_MS;
      return undefined;
    }
  }
}

/** Waits until a node has executed all acknowledged writes. */
async function linearize(node: RemoteNode, limit: Limit): Promise<void> {
  const { height } = await node.call(LedgerService.method.getReadHeight, {}, limit);
  await node.call(LedgerService.method.getHead, { minHeight: height }, limit);
}

/** Leaves most of a call's time for sending. */
function waitFor<T>(answer: Promise<T>, limit: Limit): Promise<T | undefined> {
  const quarter = limit.atMost(limit.remainingMs / 4);
  return quarter.race(answer, () => new Error()).catch(() => undefined);
}

/** Returns the twin to which an operation writes values; empty if it writes none. */
function targetOf({ kind }: Operation): string {
  if (kind.case === "relate") return kind.value.properties ? kind.value.sourceId : "";
  return WITH_VALUES.test(kind.case ?? "") ? (kind.value as { twinId: string }).twinId : "";
}

function twinsOf({ kind: { value } }: Operation): string[] {
  const { twinId, sourceId, targetId } = value as Record<string, unknown>;
  return [twinId, sourceId, targetId].filter((id) => typeof id === "string");
}

function newModelOf({ kind }: Operation): string | undefined {
  return kind.case === "createTwin" || kind.case === "migrateTwin" ? kind.value.model : undefined;
}

/** Reads a model with all that it inherits and contains. */
async function readModel(
  modelId: string,
  node: RemoteNode,
  limit: Limit,
  prefix = "",
  types: Model = new Map(),
): Promise<Model> {
  const { record } = await node.call(ConsortiumService.method.getModel, { modelId }, limit);
  const model = record?.model ?? fail("MODEL_NOT_FOUND", modelId);
  for (const parent of model.extends) await readModel(parent, node, limit, prefix, types);
  for (const { name, kind } of model.contents) {
    const add = (slot: string, quantity?: Quantity, key = "") =>
      types.set(`${slot}/${prefix}${name}${key}`, new ValueType(quantity?.schema, model.schemas));
    if (kind.case === "component") await readModel(kind.value, node, limit, `${name}/`, types);
    if (kind.case === "telemetry") add("series", kind.value);
    if (kind.case === "property") add("reported", kind.value.quantity);
    if (kind.case === "property" && kind.value.writable) add("desired", kind.value.quantity);
    if (kind.case === "command") add("request", kind.value.request?.quantity);
    if (kind.case === "command") add("response", kind.value.response?.quantity);
    for (const field of kind.case === "relationship" ? kind.value.properties : []) {
      add("relationship", field.quantity, `/${field.name}`);
    }
  }
  return types;
}

function typeAt(model: Model, path: string): ValueType | undefined {
  let type: ValueType | undefined;
  let start = "";
  for (const key of path.split("/", SEGMENTS_MAX)) {
    type = type?.member(key) ?? model.get(start + key);
    start += `${key}/`;
  }
  return type;
}

/** The changes that would make operations fit, and whether any value may fit in no form. */
class Fitting {
  readonly changes: (() => void)[] = [];
  isDoubtful = false;

  add(model: Model, { kind }: Operation): void {
    const fit = (path: string, message?: Value) => {
      const fitted = message && this.#changed(typeAt(model, path), [read(message)]);
      if (fitted) this.changes.push(() => Object.assign(message, toWire(fitted[0] ?? null)));
    };
    if (kind.case === "createTwin" || kind.case === "updateTwin" || kind.case === "migrateTwin") {
      for (const { section, path, change } of kind.value.changes) {
        const slot = section === Section.DESIRED ? "desired" : "reported";
        if (change.case !== "delete") fit(`${slot}/${path}`, change.value);
      }
    } else if (kind.case === "record") {
      for (const batch of kind.value.batches) {
        const given = [...batch.doubles, ...batch.ints, ...batch.values.map(read)];
        const fitted = this.#changed(model.get(`series/${batch.series}`), given);
        if (!fitted) continue;
        const [ints, values] =
          typeof fitted[0] === "bigint" ? [fitted, []] : [[], fitted.map(toWire)];
        this.changes.push(() => Object.assign(batch, { doubles: [], ints, values }));
      }
    } else if (kind.case === "relate" && kind.value.properties?.kind.case === "mapValue") {
      for (const { key, value } of kind.value.properties.kind.value.entries) {
        fit(`relationship/${kind.value.name.replace(".", "/")}/${key}`, value);
      }
    } else if (kind.case === "sendCommand") {
      fit(`request/${kind.value.name}`, kind.value.value);
    } else if (kind.case === "answerCommand" && kind.value.answer.case === "result") {
      const result = kind.value.answer.value;
      if (result.kind.case !== "nullValue") fit(`response/${kind.value.name}`, result);
    }
  }

  /** Returns the values in another form, if they need one and all have one. */
  #changed(type: ValueType | undefined, values: CanonicalValue[]) {
    const fitted = type?.fitAll(values);
    this.isDoubtful ||= !fitted;
    return isDeepStrictEqual(fitted, values) ? undefined : fitted;
  }
}

function read(message: Value): CanonicalValue {
  return attempt(() => fromWire(message)) ?? null;
}
