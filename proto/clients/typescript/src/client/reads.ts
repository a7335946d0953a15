/**
 * Reads of twins and transactions. With `verify`, each is proven under a certified head that covers
 * this client's own writes. A node can omit twins from a list, but invent none.
 */

import { equal, fromHex, toHex, utf8 } from "../core/bytes.js";
import { fail, unproven } from "../core/errors.js";
import { escapeKey, escapeTwinId } from "../core/escapes.js";
import { memberOf } from "../core/names.js";
import { excerpt } from "../core/untrusted.js";
import { LedgerService, Stage } from "../v1/ledger_service_pb.js";
import { TwinService } from "../v1/twin_service_pb.js";
import { decodeHeader } from "../verify/chain/trust.js";
import { verify } from "../verify/index.js";
import type { Leaf } from "../verify/ledger-types.js";
import type { CheckedClaim, Proven } from "../verify/result.js";
import { fields, int, stored } from "../verify/shapes.js";
import { hasCode } from "./failures.js";
import {
  blaming,
  isAtIndex,
  type LightClient,
  provesOther,
  type Question,
} from "./light-client.js";
import { checkOptions, type Limit } from "./limit.js";
import { type Receipt, receiptOf, type Twin, twinOf, twinOfMessage } from "./records.js";
import type { Session } from "./session.js";

const { getHead, getTransaction, prove } = LedgerService.method;
const { getTwin, listTwins } = TwinService.method;

export const PAGE_SIZE = 500;
/** How many twins of a list are read at once. */
const TWINS_AT_ONCE = 16;
/** The roles admin and auditor. */
const READ_EVERYTHING = [1n, 4n];

export interface TwinFilter {
  /** Only twins whose names begin like this. */
  prefix?: string;
  /** Only those of this member. */
  owner?: string;
  model?: string;
  /** Leave out retired twins. */
  onlyActive?: boolean;
}

/** Only a receipt or EXPIRED settles a transaction. The stages without a receipt are unproven. */
export type TransactionStatus =
  | { readonly stage: "COMMITTED" | "REJECTED"; readonly receipt: Receipt }
  | { readonly stage: "UNKNOWN" | "PENDING" | "EXPIRED"; readonly receipt?: undefined };

/** The subject of a proof. A `property` is like `reported/flow`; the twin's others stay hidden. */
export type ProofSubject =
  | { twin: string; property?: string }
  | { absent: string }
  | { history: string }
  | { transaction: string };

/** A verified proof. */
export interface Proof {
  /** The file, which anyone who knows the chain's id can check offline. */
  readonly bytes: Uint8Array;
  readonly proven: Proven;
}

export class Reads {
  constructor(
    readonly session: Session,
    readonly light: LightClient,
    readonly verifies: boolean,
  ) {}

  get #member(): string {
    return memberOf(this.session.nodes.caller.identity.name);
  }

  /** Returns the height and the time of the newest block that reads see. */
  async head(limit: Limit): Promise<{ height: number; timeUs: bigint }> {
    if (this.verifies) return this.light.fresh(limit);
    return this.session.read(limit, async (node, each) => {
      const { height, header } = await node.call(getHead, {}, each);
      this.session.note(node, Number(height));
      return { height: Number(height), timeUs: decodeHeader(header).timeUs };
    });
  }

  /** Returns a twin, or its readable part. With `complete`, no single node can omit any of that. */
  async twin(twinId: string, limit: Limit, complete = false): Promise<Twin> {
    return this.verifies
      ? this.#existingTwin(twinId, limit, complete)
      : this.#plainTwin(twinId, limit);
  }

  async #existingTwin(twinId: string, limit: Limit, complete: boolean): Promise<Twin> {
    for (let round = 0; round < 2; round++) {
      try {
        return await this.#provenTwin(twinId, limit, complete);
      } catch (error) {
        if (!hasCode(error, "TWIN_NOT_FOUND")) throw error;
      }
      await this.version(twinId, limit); // throws the same with a proof, unless it is new
    }
    throw unproven(`${twinId} exists, and its content is refused`);
  }

  #plainTwin(twinId: string, limit: Limit): Promise<Twin> {
    return this.session.read(limit, async (node, each) => {
      const { twin, height } = await node.call(getTwin, { twinId }, each);
      if (twin?.twinId !== twinId) throw unproven(`it is not about ${twinId}`);
      this.session.note(node, Number(height));
      return twinOfMessage(twin, height, this.#member);
    });
  }

  /** The proof of a part does not show what else is readable, so `complete` asks several nodes. */
  async #provenTwin(twinId: string, limit: Limit, complete: boolean): Promise<Twin> {
    const parts = new Map<string, Leaf>();
    let merged: Twin | undefined;
    const read = (claim: CheckedClaim) => {
      const twins = claim.kind === "twin" ? [claim] : claim.kind === "parts" ? claim.twins : [];
      if (twins.length !== 1 || twins[0]?.twin.id !== twinId) return undefined;
      const [{ twin, leaves }, height] = [twins[0], Number(claim.header.height)];
      const partial = claim.kind === "parts";
      if (!partial || !complete)
        return twinOf(twin, leaves, { partial, height, proven: true }, this.#member);
      if (merged?.height !== height) parts.clear();
      for (const leaf of leaves) parts.set(leaf.key, leaf);
      merged = twinOf(twin, [...parts.values()], { partial, height, proven: true }, this.#member);
      return fail("ACCESS_DENIED", "it proves only a part");
    };
    try {
      return await this.light.newest(
        { case: "twin", value: { twinId, readable: true } },
        limit,
        read,
      );
    } catch (error) {
      if (merged && hasCode(error, "ACCESS_DENIED")) return merged;
      throw error;
    }
  }

  /** Returns a twin's proven version. TWIN_NOT_FOUND is proven to those who may read everything. */
  async version(twinId: string, limit: Limit): Promise<bigint> {
    const raw = await this.state(`twin/${twinId}`, limit).catch(async (error) => {
      if (!hasCode(error, "ACCESS_DENIED")) throw error;
      await this.checkDenial(limit);
      return null;
    });
    if (!raw) fail("TWIN_NOT_FOUND", twinId);
    return stored(raw, fields({ version: int }), "a twin's record").version;
  }

  /** Throws ANSWER_UNPROVEN if the caller may read everything, since a denial is then a lie. */
  async checkDenial(limit: Limit): Promise<void> {
    const { name } = this.session.nodes.caller.identity;
    const raw = await this.state(`identity/${name}`, limit);
    if (raw && READ_EVERYTHING.includes(stored(raw, fields({ role: int }), "an identity").role)) {
      throw unproven(`${name} may read everything, but was refused`);
    }
  }

  /** Returns the proven value of a key of the state; null if it has none. */
  async state(text: string, limit: Limit): Promise<Uint8Array | null> {
    const key = utf8(text);
    const read = (claim: CheckedClaim) =>
      claim.kind === "state" ? claim.values.find((each) => equal(each.key, key)) : undefined;
    return (await this.light.newest({ case: "state", value: { keys: [key] } }, limit, read)).value;
  }

  /** Yields twins in the order of their ids. A node's plain list says which twins to read. */
  async *list(
    filter: TwinFilter & { prefix: string },
    limitOf: () => Limit,
  ): AsyncGenerator<Twin, void> {
    const { prefix, owner, model, onlyActive } = filter;
    const matches = (twin: Twin) =>
      twin.id.startsWith(prefix) &&
      (!owner || twin.owner === owner) &&
      (!model || twin.model === model) &&
      !(onlyActive && twin.retired);
    let afterId = "";
    do {
      const page = await this.#page({ prefix, owner, model, onlyActive, afterId }, limitOf());
      while (page.ids.length > 0) {
        const ids = page.ids.splice(0, TWINS_AT_ONCE);
        for (const twin of await Promise.all(ids.map((id) => this.#ifExists(id, limitOf())))) {
          if (twin && matches(twin)) yield twin;
        }
      }
      afterId = page.nextAfterId;
    } while (afterId);
  }

  #page(request: TwinFilter & { afterId: string }, limit: Limit) {
    return this.session.read(limit, async (node, each) => {
      const { twins, nextAfterId, height } = await node.call(
        listTwins,
        { ...request, pageSize: PAGE_SIZE },
        each,
      );
      const ids = twins.map((twin) => twin.twinId);
      const order = [
        request.afterId,
        ...ids,
        ...(nextAfterId && nextAfterId !== ids.at(-1) ? [nextAfterId] : []),
      ];
      if (
        ids.length > PAGE_SIZE ||
        order.some((id, index) => id >= (order[index + 1] ?? `${id}+`))
      ) {
        throw unproven("a page is not in order");
      }
      if (this.verifies && this.light.height < height) {
        await this.light.fetch(each, 0);
        if (!this.light.isLagging) await this.light.fresh(each, Number(height));
      }
      // The next page's start must exist, or pages could go on for ever.
      if (nextAfterId && !(await this.#ifExists(nextAfterId, each))) {
        throw unproven(`the page ends at ${excerpt(nextAfterId)}, which is no certified twin`);
      }
      return { ids, nextAfterId };
    });
  }

  #ifExists(twinId: string, limit: Limit): Promise<Twin | undefined> {
    return this.twin(twinId, limit).catch((error) => {
      if (hasCode(error, "TWIN_NOT_FOUND")) return undefined;
      throw error;
    });
  }

  /** Waits until a receipt is certified, and throws ANSWER_UNPROVEN unless the proof has the same. */
  async proveReceipt(receipt: Receipt, limit: Limit): Promise<Receipt> {
    const head = await this.light.fresh(limit, receipt.height);
    const question = {
      case: "transaction",
      value: { transactionId: fromHex(receipt.transactionId) },
    } as const;
    const [claim, disclosed] = await this.session.ask(limit, async (node, each) => {
      const [checked, raw] = await this.light.claimAt(node, head, question, each);
      if (checked.kind !== "transaction" || raw.kind !== "transaction") return provesOther(node);
      return toHex(checked.transaction.id) === receipt.transactionId
        ? ([checked, raw] as const)
        : provesOther(node);
    });
    const events = (list: readonly { kind: string; subject: string; version: number | bigint }[]) =>
      JSON.stringify(list.map(({ kind, subject, version }) => [kind, subject, String(version)]));
    const isSame =
      receipt.committed === (claim.receipt.outcome === "COMMITTED") &&
      receipt.height === Number(claim.header.height) &&
      receipt.blockTime.us === claim.header.timeUs &&
      events(receipt.events) === events(claim.receipt.events) &&
      isAtIndex(receipt.index, disclosed);
    if (!isSame) throw unproven("the receipt does not match its proof");
    return { ...receipt, proven: true };
  }

  /** Returns a transaction's status. Several members must confirm that it has no receipt. */
  async transaction(id: string, limit: Limit): Promise<TransactionStatus> {
    const transactionId = idBytes(id);
    const stages = new Map<string, Stage>();
    try {
      return await this.session.read(limit, async (node, each) => {
        const { status } = await node.call(getTransaction, { transactionId }, each);
        if (
          !status ||
          [status, status.receipt].some((it) => it && !equal(it.transactionId, transactionId))
        ) {
          throw unproven("it is about another transaction");
        }
        if (!status.receipt) {
          stages.set(node.member, status.stage);
          fail("TRANSACTION_NOT_FOUND", id);
        }
        let receipt = receiptOf(status.receipt);
        if (this.verifies) receipt = await this.proveReceipt(receipt, each);
        this.session.note(node, receipt.height);
        return { stage: receipt.committed ? "COMMITTED" : "REJECTED", receipt };
      });
    } catch (error) {
      if (!hasCode(error, "TRANSACTION_NOT_FOUND") || stages.size === 0) throw error;
    }
    // A caller that reads EXPIRED signs the operations again, so one liar must not suffice.
    const count = (stage: Stage) => [...stages.values()].filter((each) => each === stage).length;
    if (count(Stage.EXPIRED) >= this.session.nodes.needed) return { stage: "EXPIRED" };
    return { stage: count(Stage.PENDING) ? "PENDING" : "UNKNOWN" };
  }

  /** Returns a proof from genesis, which is no older than the newest head that this client knows. */
  async proof(subject: ProofSubject, limit: Limit): Promise<Proof> {
    const [claim, answers] = questionOf(subject);
    const { height } = await this.light.fresh(limit);
    return this.session.ask(limit, async (node, each) => {
      const { bundle } = await node.call(prove, { claim, minHeight: BigInt(height) }, each);
      const proven = blaming(node, () => verify(bundle, this.session.nodes.caller.chainId));
      if (!answers(proven.claim)) provesOther(node);
      if (claim.case !== "transaction" && proven.claim.header.height < height) {
        fail(
          "HEAD_ROLLED_BACK",
          `${node.id} proves block ${proven.claim.header.height}, not ${height}`,
        );
      }
      return { bytes: bundle, proven };
    });
  }
}

function idBytes(id: string): Uint8Array {
  if (!/^[0-9a-f]{64}$/i.test(id)) fail("BAD_REQUEST", "a transaction's id is 64 hex digits");
  return fromHex(id);
}

/** Returns the request for a proof, and the test that a claim answers it. */
function questionOf(subject: ProofSubject): [Question, (claim: CheckedClaim) => boolean] {
  checkOptions<Record<string, unknown>>(
    subject,
    "twin",
    "property",
    "absent",
    "history",
    "transaction",
  );
  if (Object.keys(subject).length !== ("twin" in subject && "property" in subject ? 2 : 1)) {
    fail("BAD_REQUEST", "name one of twin, twin with property, absent, history and transaction");
  }
  if ("transaction" in subject) {
    const transactionId = idBytes(subject.transaction);
    const question = { case: "transaction", value: { transactionId } } as const;
    return [question, (it) => it.kind === "transaction" && equal(it.transaction.id, transactionId)];
  }
  if ("absent" in subject) {
    const twinId = escapeTwinId(subject.absent);
    return [
      { case: "absent", value: { twinId } },
      (it) => it.kind === "absent" && it.id === twinId,
    ];
  }
  const [kind, name] =
    "history" in subject
      ? (["history", subject.history] as const)
      : (["twin", subject.twin] as const);
  const twinId = escapeTwinId(name);
  if (!("property" in subject)) {
    return [{ case: kind, value: { twinId } }, (it) => it.kind === kind && it.twin.id === twinId];
  }
  // Also for undefined, which must not disclose the whole twin.
  const key = escapeKey(subject.property as string);
  // A node must not slip a private value into a proof that is meant to be passed on.
  const answers = (it: CheckedClaim) =>
    it.kind === "property" && it.twin.id === twinId && it.key === key && !it.opening;
  return [{ case: "property", value: { twinId, key } }, answers];
}
