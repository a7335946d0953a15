/**
 * Histories and watches. A node's plain answer says which updates there are, and each is then
 * rebuilt from its proven transaction. A history's versions show that none is missing. A watch has
 * no such proof.
 */

import { create } from "@bufbuild/protobuf";
import { toHex } from "../core/bytes.js";
import { fail, LedgerError, unproven } from "../core/errors.js";
import {
  TwinService,
  TwinUpdateSchema,
  type TwinUpdate as UpdateMessage,
  type WatchResponse,
} from "../v1/twin_service_pb.js";
import type { OutcomeProof } from "../verify/bundle.js";
import type { BlockHeader, Outcome } from "../verify/ledger-types.js";
import { ATTEMPT_MS, Attempts } from "./attempts.js";
import { fromAnswer } from "./failures.js";
import { isAtIndex, provesOther, type Question } from "./light-client.js";
import { Cancellation, Limit, type Signal } from "./limit.js";
import type { RemoteNode } from "./nodes.js";
import { PAGE_SIZE, type Reads } from "./reads.js";
import {
  afterBlock,
  comparePositions,
  isSegmentNotice,
  type Position,
  positionOf,
  type TwinUpdate,
  updateOf,
} from "./records.js";

/** A stream that stays open this long counts as working, even if an idle chain sent nothing. */
const SERVED_MS = 5_000;
/** After this long without a message a watch moves on: the node may be withholding updates. */
const SILENT_MS = 30_000;

/** Proven transactions, by id. */
type Transactions = Map<string, Outcome & { header: BlockHeader; proof: OutcomeProof | undefined }>;

/** Yields a twin's updates in order and without gaps, up to its version at the start. */
export async function* history(
  reads: Reads,
  twinId: string,
  after: bigint,
  limitOf: () => Limit,
): AsyncGenerator<TwinUpdate, void> {
  let last = reads.verifies ? await reads.version(twinId, limitOf()) : undefined;
  let held: UpdateMessage[] = [];
  for (let afterVersion = after; last === undefined || afterVersion < last;) {
    const page = await reads.session.read(limitOf(), (node, limit) =>
      historyPage(reads, node, { twinId, afterVersion, last }, limit),
    );
    [afterVersion, last] = [afterVersion + BigInt(page.updates.length), page.last];
    // A page's last update waits for the next page, since its transaction may go on there.
    const updates = [...held, ...page.updates];
    held = afterVersion < last ? updates.slice(-1) : [];
    yield* withCursors(updates, reads.verifies).slice(0, updates.length - held.length);
  }
}

async function historyPage(
  reads: Reads,
  node: RemoteNode,
  { twinId, afterVersion, last: known }: { twinId: string; afterVersion: bigint; last?: bigint },
  limit: Limit,
): Promise<{ updates: UpdateMessage[]; last: bigint }> {
  const page = await node.call(
    TwinService.method.getHistory,
    { twinId, afterVersion, pageSize: PAGE_SIZE },
    limit,
  );
  const last = known ?? page.currentVersion;
  let updates = page.updates.filter((each) => each.version <= last);
  const isDue = (each: UpdateMessage, index: number) =>
    each.twinId === twinId && each.version === afterVersion + BigInt(index + 1);
  if (!updates.every(isDue) || (updates.length === 0 && afterVersion < last)) {
    throw unproven(`${node.id} leaves out an update of ${twinId} after version ${afterVersion}`);
  }
  if (reads.verifies) {
    const value = { twinId, afterVersion, pageSize: updates.length };
    const proven = await transactions(reads, node, { case: "updates", value }, 0, limit);
    // If the proofs ended early or an update is hidden, the next page starts with it.
    const end = updates.findIndex(
      (each, index) => index > 0 && !each.withheld && !proven.has(transactionOf(each)),
    );
    updates = await rebuilt(reads, end < 0 ? updates : updates.slice(0, end), proven, limit);
  }
  return { updates, last };
}

async function transactions(
  reads: Reads,
  node: RemoteNode,
  question: Question,
  minHeight: number,
  limit: Limit,
): Promise<Transactions> {
  const head = await reads.light.fresh(limit, minHeight);
  const [claim, disclosed] = await reads.light.claimAt(node, head, question, limit);
  if (claim.kind !== "transactions" || disclosed.kind !== "transactions") provesOther(node);
  return new Map(
    claim.blocks.flatMap(({ header, outcomes }, block) =>
      outcomes.map((outcome, index) => {
        const proof = disclosed.blocks[block]?.transactions[index];
        return [toHex(outcome.transaction.id), { ...outcome, header, proof }] as const;
      }),
    ),
  );
}

function transactionOf(update: UpdateMessage): string {
  return update.origin ? toHex(update.origin.transactionId) : "";
}

async function rebuilt(
  reads: Reads,
  reported: UpdateMessage[],
  proven: Transactions,
  limit: Limit,
): Promise<UpdateMessage[]> {
  // A notice is passed on as withheld and unproven, so it needs no transaction.
  const updates = reported.map((update) =>
    isSegmentNotice(update) ? update : provenUpdate(update, proven),
  );
  if (updates.some((update) => update.withheld)) await reads.checkDenial(limit);
  return updates;
}

/** Rebuilds an update from its proven transaction. It is withheld if that is not disclosed. */
function provenUpdate(reported: UpdateMessage, proven: Transactions): UpdateMessage {
  const [{ twinId, version }, cursor] = [reported, positionOf(reported)];
  const withheld = create(TwinUpdateSchema, {
    twinId,
    version,
    origin: { cursor },
    withheld: true,
  });
  const outcome = proven.get(transactionOf(reported));
  if (!outcome) return withheld;
  const { transaction, receipt, header, proof } = outcome;
  const index = receipt.events.findIndex(
    (each) => each.subject === twinId && each.version === version,
  );
  if (
    index < 0 ||
    !version ||
    header.height !== cursor.height ||
    !proof ||
    !isAtIndex(cursor.index, proof)
  ) {
    throw unproven(`transaction ${transactionOf(reported)} made no such update`);
  }
  const effect = outcome.effects.find((each) => Number(each.index) === index);
  const operation = transaction.body.operations[index] ?? effect?.operation;
  if (!operation) return withheld;
  const content = operation.kind.value;
  const origin = {
    transactionId: transaction.id,
    authors: [...(effect ?? transaction).authors],
    observedAtUs: content && "observedAtUs" in content ? content.observedAtUs : undefined,
    blockTimeUs: header.timeUs,
    cursor,
  };
  return create(TwinUpdateSchema, { twinId, version, operation, origin });
}

/** Converts updates. One that its transaction's next follows gets the cursor before them all. */
function withCursors(updates: UpdateMessage[], proven: boolean): TwinUpdate[] {
  return updates.map((update, at) => {
    const [own, next] = [positionOf(update), updates[at + 1]];
    if (!next || comparePositions(own, positionOf(next)) !== 0)
      return updateOf(update, own, proven);
    const before = own.index ? { ...own, index: own.index - 1 } : afterBlock(own.height - 1n);
    return updateOf(update, before, proven);
  });
}

/** The updates after a position, from one node after the other, without gaps or repetitions. */
export class Watch {
  /** The failures since a node last served this watch. */
  #outage: Attempts<void> | undefined;
  /** When the current node last showed that it serves this watch; undefined while it is checked. */
  #quietSince: number | undefined;

  /** Without ids and prefix, it follows all twins. */
  constructor(
    readonly reads: Reads,
    readonly twinIds: string[],
    readonly prefix: string,
    private after: Position,
  ) {}

  /**
   * Ends when the client is closed. Throws if no node serves it for `timeoutMs`. Read it only with
   * `for await`: an error that is thrown into it would count against the node.
   */
  async *run(timeoutMs: number, signal?: Signal): AsyncGenerator<TwinUpdate, void> {
    const { nodes } = this.reads.session;
    const attempts = () => new Attempts<void>(nodes, new Limit(timeoutMs, signal));
    while (!nodes.isClosed) {
      const node = (this.#outage ?? attempts()).refusals.next();
      let failure = new LedgerError("CONNECTION_LOST", `${node.address} ended the stream`);
      try {
        yield* this.#from(node, timeoutMs, signal);
      } catch (error) {
        failure = fromAnswer(error, node.address);
      }
      signal?.throwIfAborted();
      if (nodes.isClosed) return;
      // A refusal would have come at once, so this node merely had nothing to send.
      if (this.#quietSince && performance.now() - this.#quietSince > SERVED_MS) this.#served(node);
      this.#outage ??= attempts();
      await this.#outage.failed(node, failure);
    }
  }

  #served(node: RemoteNode): void {
    this.#outage?.refusals.overrule(node);
    this.#outage = undefined;
  }

  async *#from(
    node: RemoteNode,
    timeoutMs: number,
    signal?: Signal,
  ): AsyncGenerator<TwinUpdate, void> {
    const cancellation = new Cancellation(signal, this.reads.session.nodes.closed);
    const leaveIfSilent = () => setTimeout(() => cancellation.abort(), SILENT_MS);
    const request = {
      twinIds: this.twinIds,
      prefix: this.prefix,
      after: this.after,
      segments: true,
    };
    let timer = leaveIfSilent();
    this.#quietSince = performance.now();
    try {
      for await (const response of node.read(
        TwinService.method.watch,
        request,
        new Limit(ATTEMPT_MS, cancellation),
      )) {
        clearTimeout(timer);
        this.#quietSince = undefined;
        const updates = await this.#checked(node, response, new Limit(timeoutMs, cancellation));
        if (updates.length > 0) this.#served(node);
        for (const update of updates) {
          cancellation.throwIfAborted();
          yield update;
        }
        [this.#quietSince, timer] = [performance.now(), leaveIfSilent()];
      }
    } finally {
      clearTimeout(timer);
      cancellation.abort();
    }
  }

  /** Returns the updates of one block, and moves the position past them. */
  async #checked(
    node: RemoteNode,
    { updates, cursor }: WatchResponse,
    limit: Limit,
  ): Promise<TwinUpdate[]> {
    const { reads, after, twinIds, prefix } = this;
    if (!updates[0]) {
      // With a cursor far ahead, one node could silence the streams of all others.
      const reached =
        reads.verifies && cursor && cursor.height > reads.light.height
          ? afterBlock(reads.light.height)
          : cursor;
      if (reached && comparePositions(reached, after) > 0)
        this.after = { height: reached.height, index: reached.index };
      return [];
    }
    const [first, positions] = [positionOf(updates[0]), updates.map(positionOf)];
    const isOrdered = positions.every(
      (each, index) =>
        each.height === first.height && each.index >= (positions[index - 1] ?? each).index,
    );
    const ofTwins = updates.filter((update) => !isSegmentNotice(update));
    const versions = new Set(ofTwins.map((update) => `${update.twinId} ${update.version}`));
    const isRepeated = versions.size < ofTwins.length;
    if (!isOrdered || isRepeated || comparePositions(first, after) <= 0)
      throw unproven("the updates are not in order");
    const isWatched = ({ twinId }: UpdateMessage) =>
      twinIds.includes(twinId) || (prefix ? twinId.startsWith(prefix) : twinIds.length === 0);
    if (!ofTwins.every(isWatched))
      fail("ANSWER_UNPROVEN", "it includes a twin that is not watched");
    let checked = updates;
    if (reads.verifies) {
      const value = {
        height: first.height,
        indexes: [...new Set(positions.map((each) => each.index))],
      };
      const proven = await transactions(
        reads,
        node,
        { case: "blockTransactions", value },
        Number(first.height),
        limit,
      );
      checked = await rebuilt(reads, updates, proven, limit);
    } else {
      reads.session.note(node, Number(first.height));
    }
    this.after = afterBlock(first.height);
    return withCursors(checked, reads.verifies);
  }
}
