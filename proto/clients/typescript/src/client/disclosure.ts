/**
 * Decides which node may be handed a transaction, so that no private value leaves its member.
 *
 * A node refuses a plain value for a private path, but by then it has seen the value. The own
 * member's node may see it. Any other node gets a plain value only after a node has said that its
 * path is not private. The question is a simulation that sets the paths to null. A sample
 * counts as a value for its series' name in both sections.
 *
 * A series can turn private at any time, and no declaration makes it public. So the question about
 * series, which is GetWriteTerms, is asked for every transaction.
 *
 * The own member's node is asked, since another could deny that a path is private. If that one does
 * not answer, the recipient is asked, and about samples it is believed as trusted.ts allows.
 */

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { fromHex } from "../core/bytes.js";
import { Timestamp } from "../core/canonical.js";
import { fail, LedgerError } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { LedgerService } from "../v1/ledger_service_pb.js";
import { type Operation, OperationSchema, Section } from "../v1/operation_pb.js";
import { SegmentService } from "../v1/segment_service_pb.js";
import { SignedTransactionSchema, TransactionBodySchema } from "../v1/transaction_pb.js";
import { ATTEMPT_MS, LATE_MS } from "./attempts.js";
import { hasCode, KeptOut, NotAccepted, NotSigned, Rejected, UnknownMethod } from "./failures.js";
import { Limit } from "./limit.js";
import type { RemoteNode } from "./nodes.js";
import { isPublic, overlap, type Twin } from "./records.js";
import type { Session } from "./session.js";
import { type OperationInput, PUBLIC_SALT, type SignedTransaction } from "./signing.js";
import { learnProtocol, ownNode, SPARED_MS, trustedAnswer } from "./trusted.js";

const { getHead, getReadHeight, getTransaction, simulate } = LedgerService.method;

const PATHS_AT_ONCE = 128;
const SERIES_AT_ONCE = 500;
const SERIES_DEPTH_MAX = 16;
/** More than the longest path takes in a question, in bytes and in work. */
const PATH_BYTES = 1024n;
const PATH_WORK = 300n;
/** How long an answer counts. A public property can be deleted, and turn private. */
const KEPT_MS = 60_000;
const KEPT_PATHS_MAX = 200_000;
const PRIVATE_TWINS_MAX = 100_000;
/** The operations that can make a series private. */
const REBINDING = new Set<Operation["kind"]["case"]>([
  "bindSeries",
  "setPrivateModel",
  "createTwin",
  "migrateTwin",
  "transferTwin",
]);

/** The paths, as TWIN/SECTION/PATH, to which operations send plain values. */
export class PlainValues {
  /** Those that an earlier operation erases are left out: the author means to make them public. */
  readonly paths = new Set<string>();
  /** The series that must not be private, as TWIN/telemetry/NAME. */
  readonly series = new Set<string>();
  /** The paths that the transaction itself makes private. */
  readonly puts: string[] = [];
  /** The twins of which it deletes a property, which may then turn private. */
  readonly deleted: string[] = [];

  constructor(operations: readonly Operation[], isDeclaredPublic = false) {
    const erased = new Set<string>();
    for (const { kind } of operations) {
      if (kind.case === "createTwin" || kind.case === "updateTwin" || kind.case === "migrateTwin") {
        const { twinId, changes } = kind.value;
        for (const { section, path, change } of changes) {
          const whole = `${twinId}/${section === Section.DESIRED ? "desired" : "reported"}/${path}`;
          if (change.case === "delete") this.deleted.push(twinId);
          else if (!erased.has(whole)) this.paths.add(whole);
        }
      } else if (kind.case === "record") {
        for (const { series } of kind.value.batches) {
          this.#addSeries(kind.value.twinId, series);
          this.series.add(`${kind.value.twinId}/telemetry/${series}`);
        }
      } else if (kind.case === "correctSamples" || kind.case === "recountSamples") {
        const { twinId, series, changes } = kind.value;
        // Samples from before a series was private may be corrected in public.
        if (!isDeclaredPublic) this.series.add(`${twinId}/telemetry/${series}`);
        if (changes.some(({ change }) => change.case === "newValue"))
          this.#addSeries(twinId, series);
      } else if (kind.case === "askApproval") {
        // No erasure frees a path for an operation that waits.
        for (const each of kind.value.operations) {
          const { paths, series } = new PlainValues([each], isDeclaredPublic);
          for (const path of paths) this.paths.add(path);
          for (const path of series) this.series.add(path);
        }
      } else if (kind.case === "putContent") {
        this.puts.push(`${kind.value.twinId}/${kind.value.path}`);
      } else if (kind.case === "eraseContent") {
        erased.add(`${kind.value.twinId}/${kind.value.path}`);
      }
    }
    if (isDeclaredPublic) this.paths.clear();
  }

  #addSeries(twinId: string, series: string): void {
    this.paths.add(`${twinId}/reported/${series}`).add(`${twinId}/desired/${series}`);
  }

  /** One of the paths that lies at, above or below one that the transaction makes private. */
  get put(): string | undefined {
    const meets = (path: string) => this.puts.some((put) => overlap(path, put));
    return this.puts.length ? [...this.paths].find(meets) : undefined;
  }
}

/** The private paths that reads have shown. A node of 1.1.0 would publish an erased one. */
export class PrivatePaths {
  readonly #byTwin = new Map<string, string[]>();

  /** A partial twin may omit a path, so only a public property in its stead removes it. */
  note({ id, privatePaths, properties }: Twin): void {
    const kept = this.#byTwin.get(id)?.filter((path) => !isPublic(path, properties)) ?? [];
    const paths = [...new Set([...kept, ...privatePaths])];
    this.#byTwin.delete(id);
    if (paths.length) this.#byTwin.set(id, paths);
    if (this.#byTwin.size > PRIVATE_TWINS_MAX)
      this.#byTwin.delete(this.#byTwin.keys().next().value ?? "");
  }

  /** Returns whether TWIN/SECTION/PATH lies at, above or below one of them. */
  has(path: string): boolean {
    const twinId = twinOf(path);
    return this.#byTwin.get(twinId)?.some((each) => overlap(path, `${twinId}/${each}`)) ?? false;
  }

  /** Throws PROPERTY_IS_PRIVATE if an operation has a plain value for one of them. */
  check(operation: Operation): void {
    const path = [...new PlainValues([operation]).paths].find((each) => this.has(each));
    const detail = "was not sent; to publish an erased path or such a sample, pass public: true";
    if (path) fail("PROPERTY_IS_PRIVATE", `${excerpt(path)} ${detail}`);
  }
}

export class Disclosure {
  /** By twin: the paths that are not private, and until when that counts. */
  readonly #public = new Map<string, { until: number; paths: Set<string> }>();
  #additions = 0;
  /** For each recipient the question that has not begun, which concurrent calls join. */
  readonly #next = new Map<RemoteNode, { paths: Set<string>; answer: Promise<Set<string>> }>();

  constructor(
    readonly session: Session,
    readonly seen: PrivatePaths,
  ) {}

  /** Returns `node` if it may get a transaction, or else the own member's. Throws `Rejected`. */
  async recipient(
    node: RemoteNode,
    transaction: SignedTransaction,
    limit: Limit,
  ): Promise<RemoteNode> {
    if (node.isOwn) return node;
    const body = bodyOf(transaction);
    const isDeclared = PUBLIC_SALT.every((byte, index) => body.salt[index] === byte);
    const values = new PlainValues(body.operations, isDeclared);
    for (const twinId of values.deleted) this.#public.delete(twinId);
    // A transaction that is in a block discloses nothing.
    const isOrdered = async () => {
      const ask = (asked: RemoteNode, each: Limit) => hasReceipt(asked, transaction, each);
      if (!(await ask(node, limit))) return false;
      return values.series.size === 0 || trustedAnswer(this.session, node, limit, ask);
    };
    let hidden: string | undefined;
    let advice = "";
    try {
      hidden = values.put ?? (await this.#firstPrivate(node, values, limit));
      if (hidden === undefined) {
        hidden = await firstMadePrivate(this.session, node, body.operations, isDeclared, limit);
        advice = ", since its own transaction may make it private: send the samples separately";
      }
    } catch (error) {
      if (hasCode(error, "NO_LEADER") && (await isOrdered())) return node;
      throw error;
    }
    if (hidden === undefined) return node;
    const own = ownNode(this.session);
    if (own) return own;
    if (await isOrdered()) return node; // before its path turned private
    // Nodes forget the id of an expired transaction, so it may have been ordered all the same.
    if (body.expiresAtUs < this.session.nowUs) throw new NotAccepted("EXPIRED", "it was not sent");
    const detail = `${excerpt(hidden)} was not sent${advice}`;
    throw new Rejected("PROPERTY_IS_PRIVATE", detail, keptOutReceipt(transaction));
  }

  /** Returns a node's error for a transaction, as `Rejected` if it has kept a value out. */
  async failure(error: unknown, transaction: SignedTransaction, node: RemoteNode, limit: Limit) {
    if (!(error instanceof NotAccepted && error.fields.kept_out)) return error;
    // A private series has the same code as a private property.
    await learnProtocol(this.session, node, limit.atMost(LATE_MS / 2)).catch(() => {});
    const kind = node.isOwn ? KeptOut : Rejected;
    return new kind(error.code, error.detail, keptOutReceipt(transaction), error.fields);
  }

  /** Has the paths of a failed transaction asked for again: they are not taken in public. */
  forget(operations: readonly Operation[]): void {
    for (const path of new PlainValues(operations).paths) this.#public.delete(twinOf(path));
  }

  async #firstPrivate(
    node: RemoteNode,
    { paths, series }: PlainValues,
    limit: Limit,
  ): Promise<string | undefined> {
    const unknown = [...paths].filter(
      (path) => this.seen.has(path) || !this.#publicPaths(twinOf(path))?.has(path),
    );
    const asked = [...unknown, ...series];
    if (asked.length === 0) return undefined;
    let question = this.#next.get(node);
    if (!question) {
      const wanted = new Set<string>();
      const answer = new Promise(setImmediate).then(() => this.#askNext(node, wanted));
      question = { paths: wanted, answer };
      this.#next.set(node, question);
    }
    for (const path of asked) question.paths.add(path);
    const timedOut = () => new LedgerError("CONNECTION_LOST", `${node.address}: no answer in time`);
    const hidden = await limit.race(question.answer, timedOut);
    for (const path of unknown) if (!hidden.has(path)) this.#remember(path);
    return asked.find((path) => hidden.has(path));
  }

  #publicPaths(twinId: string): Set<string> | undefined {
    const entry = this.#public.get(twinId);
    return entry && entry.until > performance.now() ? entry.paths : undefined;
  }

  #remember(path: string): void {
    if (++this.#additions % KEPT_PATHS_MAX === 0) this.#public.clear();
    if (this.#publicPaths(twinOf(path))?.add(path)) return;
    this.#public.set(twinOf(path), { until: performance.now() + KEPT_MS, paths: new Set([path]) });
  }

  async #askNext(node: RemoteNode, paths: Set<string>): Promise<Set<string>> {
    this.#next.delete(node);
    const limit = new Limit(ATTEMPT_MS);
    const series = await privateSeries(this.session, node, paths, limit);
    const own = ownNode(this.session);
    if (own) {
      try {
        return new Set([...series, ...(await this.#ask(own, paths, limit, LATE_MS / 2))]);
      } catch (error) {
        if (error instanceof NotSigned) throw error;
        own.sparedUntil = performance.now() + SPARED_MS;
      }
    }
    return new Set([...series, ...(await this.#ask(node, paths, limit, LATE_MS * 2))]);
  }

  /** Returns the properties that are private by a node's word, after all acknowledged writes. */
  async #ask(
    node: RemoteNode,
    paths: Set<string>,
    limit: Limit,
    stepMs: number,
  ): Promise<Set<string>> {
    const limits = this.session.limits ?? fail("INTERNAL", "the limits are not known");
    const room = [
      limits.max_operations,
      limits.max_transaction_bytes / PATH_BYTES,
      limits.max_block_work / PATH_WORK,
    ];
    const most = Math.max(1, Math.floor(Math.min(PATHS_AT_ONCE, ...room.map(Number))) - 1);
    const left = [...paths].flatMap((path) => questionFor(path, Number(limits.max_path_depth)));
    const hidden = new Set<string>();
    if (left.length) await linearize(node, limit, stepMs);
    while (left[0]) {
      const asked = left.slice(0, most);
      // No twin has version 0. So no rules run, and no twins are in the answer.
      const value = { twinId: twinOf(left[0].path), expectedVersion: 0n };
      const last =
        limits.max_operations > 1 ? [encode({ kind: { case: "retireTwin", value } })] : [];
      const operations = [...asked.map((each) => each.operation), ...last];
      const { receipt } = await node.call(simulate, { operations }, limit);
      const failed =
        receipt?.code === "PROPERTY_IS_PRIVATE" ? (receipt.failedOperation ?? 0) : most;
      const path = asked[failed]?.path;
      if (path) hidden.add(path);
      left.splice(0, Math.min(failed + 1, most));
    }
    return hidden;
  }
}

/** Returns the series among some paths that take no public samples. */
async function privateSeries(
  session: Session,
  recipient: RemoteNode,
  paths: Set<string>,
  limit: Limit,
) {
  const left = [...paths]
    .map((each) => legalParts(each, SERIES_DEPTH_MAX))
    .filter((it) => it.section === "telemetry");
  const hidden = new Set<string>();
  while (left.length) {
    const asked = left.splice(0, SERIES_AT_ONCE);
    const twins: { twinId: string; series: string[] }[] = [];
    for (const { twinId, name } of asked) {
      if (twins.at(-1)?.twinId !== twinId) twins.push({ twinId, series: [] });
      twins.at(-1)?.series.push(name || "_"); // a private model covers any name
    }
    const flags = await trustedAnswer(session, recipient, limit, async (node, each) => {
      const answer = await node
        .call(SegmentService.method.getWriteTerms, { twins }, each)
        .catch((error) => (error instanceof UnknownMethod ? undefined : Promise.reject(error)));
      if (!answer) {
        // Its release stops before protocol 3 begins.
        if (session.reporters.members.size || (await learnProtocol(session, node, each)))
          await linearize(node, each);
        return asked.map(() => false);
      }
      const terms = answer.twins.flatMap((twin) => twin.series);
      if (terms.length !== asked.length)
        fail("ANSWER_UNPROVEN", `${node.address} answered about other series`);
      if (terms.some((it) => it.isPrivate)) session.reporters.add(node.member);
      return terms.map((it) => it.isPrivate);
    });
    for (const [index, { path }] of asked.entries()) if (flags[index]) hidden.add(path);
  }
  return hidden;
}

/**
 * Names the samples that their own transaction may make private, if any. It simulates the operations
 * that could, without their values, and a zero for each batch.
 */
async function firstMadePrivate(
  session: Session,
  recipient: RemoteNode,
  original: readonly Operation[],
  isDeclared: boolean,
  limit: Limit,
): Promise<string | undefined> {
  const kept: Operation["kind"][] = [];
  const all = original.flatMap((each) =>
    each.kind.case === "askApproval" ? each.kind.value.operations : [each],
  );
  const binds = all.some(({ kind }) => kind.case === "bindSeries");
  for (const { kind } of all) {
    if (kind.case === "record" ? kept.length || binds : REBINDING.has(kind.case)) kept.push(kind);
  }
  if (!kept.some((kind) => kind.case === "record")) return undefined;
  const operations = kept.map((kind) => {
    if (kind.case !== "record")
      return encode({ kind: { ...kind, value: { ...kind.value, changes: [] } } as typeof kind });
    const batches = kind.value.batches.map(({ series }) => ({ series, timesUs: [1n], ints: [0n] }));
    return encode({ kind: { case: "record", value: { twinId: kind.value.twinId, batches } } });
  });
  return trustedAnswer(session, recipient, limit, async (node, each) => {
    const receipt = await node.call(simulate, { operations, isPublic: isDeclared }, each).then(
      (answer) => answer.receipt,
      // It may write what it may not simulate.
      (error) => (hasCode(error, "ACCESS_DENIED") ? undefined : Promise.reject(error)),
    );
    // If it failed earlier, or was denied, the ledger can still rule out a private series.
    if (receipt?.code === "" || !(await learnProtocol(session, node, each))) return undefined;
    if (!binds && !all.some(({ kind }) => kind.case === "setPrivateModel")) {
      const now = await node.call(ConsortiumService.method.getConsortium, {}, each);
      if (now.lacksPrivateModels) return undefined;
    }
    const failed = kept.slice(receipt?.failedOperation).find((kind) => kind.case === "record");
    return failed ? `${failed.value.twinId}/telemetry` : "telemetry";
  });
}

/** Splits a path. One that is invalid or too deep may lie below a private one, so it is cut short. */
function legalParts(path: string, depthMax: number) {
  const valid =
    /^([A-Za-z0-9][\w.:-]{0,127})\/(reported|desired|telemetry)((?:\/[\w.-]{1,64}(?=\/|$))*)/;
  const [, twinId = "", section, segments = ""] = valid.exec(path) ?? [];
  return { path, twinId, section, name: segments.slice(1).split("/", depthMax).join("/") };
}

/** Returns the operation that sets a property to null; none if no twin can have its beginning. */
function questionFor(path: string, depthMax: number): { path: string; operation: Uint8Array }[] {
  const { twinId, section, name } = legalParts(path, depthMax);
  if (!name || section === "telemetry") return [];
  const change = {
    path: name,
    section: section === "desired" ? Section.DESIRED : Section.REPORTED,
    change: { case: "set", value: { kind: { case: "nullValue", value: true } } },
  } as const;
  const operation = encode({ kind: { case: "updateTwin", value: { twinId, changes: [change] } } });
  return [{ path, operation }];
}

/** Waits until a node has executed all acknowledged writes. */
export async function linearize(node: RemoteNode, limit: Limit, stepMs = ATTEMPT_MS) {
  const { height } = await node.call(getReadHeight, {}, limit.atMost(stepMs));
  await node.call(getHead, { minHeight: height }, limit.atMost(stepMs));
}

function encode(operation: OperationInput): Uint8Array {
  return toBinary(OperationSchema, create(OperationSchema, operation));
}

function twinOf(path: string): string {
  return path.slice(0, path.indexOf("/"));
}

export function bodyOf(transaction: SignedTransaction) {
  const { body } = fromBinary(SignedTransactionSchema, transaction.bytes);
  return fromBinary(TransactionBodySchema, body);
}

async function hasReceipt(
  node: RemoteNode,
  transaction: SignedTransaction,
  limit: Limit,
): Promise<boolean> {
  const answer = await node.call(getTransaction, { transactionId: fromHex(transaction.id) }, limit);
  return answer.status?.receipt !== undefined;
}

function keptOutReceipt({ id: transactionId }: SignedTransaction) {
  const position = { height: 0, index: 0, cursor: "0:0", blockTime: new Timestamp(0n) };
  return { transactionId, committed: false, ...position, events: [], proven: false };
}
