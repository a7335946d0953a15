/**
 * Asks the questions that decide whether a recipient gets a sample. An answer is the word of the own
 * member's node, or else of so many members that one of them is honest.
 *
 * A ledger before protocol 3 must stay usable through a single node. So the recipient's answer counts
 * if too few others give one, and nobody has ever told this client of that protocol.
 */

import { fail } from "../core/errors.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { type Attempt, LATE_MS } from "./attempts.js";
import { NotSigned } from "./failures.js";
import type { Limit } from "./limit.js";
import type { RemoteNode } from "./nodes.js";
import type { Session } from "./session.js";

/** How long a node is avoided after it failed to answer. */
export const SPARED_MS = 15_000;
const TOO_FEW =
  "too few members' nodes agree on who may get the samples; " +
  "this client needs your member's node, or those of several others";

/** Returns the answer that counts. Two answers agree if their JSON is the same. */
export async function trustedAnswer<T>(
  session: Session,
  recipient: RemoteNode,
  limit: Limit,
  attempt: Attempt<T>,
): Promise<T> {
  const [own, enough] = [ownNode(session), session.nodes.neededForSamples];
  const rest = session.nodes.all.filter((node) => node !== recipient && node !== own);
  const spared = rest.filter(isSpared);
  const others = [recipient, ...rest.filter((node) => !spared.includes(node))];
  const replies = new Map<RemoteNode, Promise<T>>();
  const votes = new Map<string, Set<string>>();
  const ask = async (node: RemoteNode) => {
    const ms = node.isOwn ? LATE_MS / 2 : Math.min(LATE_MS, session.timeoutMs / 5);
    const each = limit.atMost(node === recipient || isSpared(node) ? LATE_MS * 2 : ms);
    const asking = attempt(node, each);
    replies.set(node, asking);
    const [reply] = await Promise.allSettled([asking, learnProtocol(session, node, each)]);
    limit.signal?.throwIfAborted();
    if (reply.status === "rejected") {
      if (reply.reason instanceof NotSigned || !limit.remainingMs) throw reply.reason;
      node.sparedUntil = performance.now() + SPARED_MS;
      return undefined;
    }
    node.sparedUntil = 0;
    const substance = JSON.stringify([reply.value]);
    const members = votes.get(substance) ?? new Set();
    votes.set(substance, members.add(node.member));
    return node.isOwn || members.size >= enough ? reply : undefined;
  };
  for (const group of [own ? [own] : [], others.slice(0, enough), others.slice(enough), spared]) {
    if (group === spared && !session.hasProtocol3) break;
    const trusted = (await Promise.all(group.map(ask))).find(Boolean);
    if (trusted) return trusted.value;
  }
  const lone = (await replies.get(recipient)) as T;
  return session.hasProtocol3 ? fail("CONNECTION_LOST", TOO_FEW) : lone;
}

/** Returns whether protocol 3 is agreed. It asks a node unless that is known. */
export async function learnProtocol(session: Session, node: RemoteNode, limit: Limit) {
  if (!session.hasProtocol3) {
    const { protocol } = await node.call(ConsortiumService.method.getConsortium, {}, limit);
    session.noteProtocol(protocol);
  }
  return session.hasProtocol3;
}

/** Returns a node of the own member that has not just failed to answer. */
export function ownNode(session: Session): RemoteNode | undefined {
  return session.nodes.first((node) => node.isOwn && !isSpared(node));
}

function isSpared(node: RemoteNode): boolean {
  return performance.now() < node.sparedUntil;
}
