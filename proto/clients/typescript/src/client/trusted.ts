/**
 * Asks the questions whose answers decide who gets a value.
 *
 * An answer is the word of a trusted node, or else of so many members that one of them is honest. A
 * node is trusted if it belongs to the client's own member, or to one that the profile names under
 * `trust`. No answer is remembered, since a path can turn private at any time. Concurrent calls
 * share a question instead.
 */

import { LedgerError, unproven } from "../core/errors.js";
import { LedgerService, type PathStatus } from "../v1/ledger_service_pb.js";
import { type Attempt, LATE_MS } from "./attempts.js";
import { NotTrusted } from "./failures.js";
import { Cancellation, Limit } from "./limit.js";
import type { Nodes, RemoteNode } from "./nodes.js";
import type { TwinPath } from "./plain-values.js";

const PATHS_AT_ONCE = 500;
const TOO_FEW =
  "your member's node does not answer, and too few other members agree on what is private. " +
  "Try again when more nodes are up, or name a member that may see all your values at the top " +
  'of the profile: trust = ["MEMBER"]';

/**
 * Asks all nodes at once, and returns the first answer that counts. Two answers agree if their JSON
 * is the same. If none counts, the recipient's own error says most.
 */
export async function trustedAnswer<T>(
  nodes: Nodes,
  recipient: RemoteNode,
  limit: Limit,
  attempt: Attempt<T>,
): Promise<T> {
  const { enough, members } = nodes;
  if (members < enough && !nodes.all.some((node) => nodes.trusts(node))) {
    throw new NotTrusted(`${enough} members must agree, and this client can ask only ${members}`);
  }
  const cancellation = new Cancellation(limit.signal);
  const votes = new Map<string, Set<string>>();
  const tooFew = new LedgerError("CONNECTION_LOST", TOO_FEW);
  const ask = async (node: RemoteNode) => {
    const answer = await attempt(node, limit.atMost(2 * LATE_MS, cancellation));
    node.sparedUntil = 0;
    const agreeing = votes.getOrInsert(JSON.stringify(answer), new Set()).add(node.member);
    if (nodes.trusts(node) || agreeing.size >= enough) return answer;
    throw tooFew;
  };
  const asked = nodes.all;
  try {
    return await Promise.any(asked.map(ask));
  } catch (failures) {
    throw (failures as AggregateError).errors[asked.indexOf(recipient)] ?? tooFew;
  } finally {
    cancellation.abort();
  }
}

interface Question {
  /** By `keyOf`, as the answer is. */
  readonly paths: Map<string, TwinPath>;
  readonly answer: Promise<Map<string, PathStatus>>;
}

/** Asks which paths are public. The question has no value. */
export class PathChecks {
  /** For each recipient the question that has not begun, which concurrent calls join. */
  readonly #next = new Map<RemoteNode, Question>();

  constructor(readonly nodes: Nodes) {}

  /** Returns the status of each path by a trusted answer. */
  async statuses(recipient: RemoteNode, paths: readonly TwinPath[], limit: Limit) {
    const question = this.#next.getOrInsertComputed(recipient, () => {
      const joined = new Map<string, TwinPath>();
      const answer = new Promise(setImmediate).then(() => this.#ask(recipient, joined));
      return { paths: joined, answer };
    });
    for (const path of paths) question.paths.set(keyOf(path), path);
    const timedOut = () => new LedgerError("CONNECTION_LOST", TOO_FEW);
    const answer = await limit.race(question.answer, timedOut);
    return paths.map((path) => answer.get(keyOf(path)));
  }

  async #ask(recipient: RemoteNode, paths: Map<string, TwinPath>) {
    this.#next.delete(recipient);
    const statuses = new Map<string, PathStatus>();
    const left = [...paths.values()];
    while (left.length) {
      const page = left.splice(0, PATHS_AT_ONCE);
      const limit = new Limit(Number.POSITIVE_INFINITY, this.nodes.closed);
      const answer = await trustedAnswer(this.nodes, recipient, limit, checkPaths(page));
      for (const [index, path] of page.entries()) statuses.set(keyOf(path), answer[index] ?? 0);
    }
    return statuses;
  }
}

function checkPaths(page: readonly TwinPath[]): Attempt<PathStatus[]> {
  const twins = page.map(({ twinId, path, newModel }) => ({ twinId, paths: [path], newModel }));
  return async (node, limit) => {
    const { statuses } = await node.call(LedgerService.method.checkPaths, { twins }, limit);
    if (statuses.length !== page.length)
      throw unproven(`${node.address} answered about other paths`);
    return statuses;
  };
}

function keyOf({ twinId, path, newModel }: TwinPath): string {
  return JSON.stringify([twinId, path, newModel]);
}
