/**
 * Asks the questions that decide whether a recipient gets a sample. An answer is the word of the own
 * member's node, or else of so many members that one of them is honest.
 *
 * Public samples must get through a single node, though, so the recipient's lone word can count.
 * So does that of the only member with nodes, which could withhold the heads that show later ones.
 */

import { fail } from "../core/errors.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { type Attempt, LATE_MS, warn } from "./attempts.js";
import { NotSigned } from "./failures.js";
import type { Limit } from "./limit.js";
import type { RemoteNode } from "./nodes.js";
import type { Session } from "./session.js";

/** How long a node is avoided after it failed to answer. */
export const SPARED_MS = 15_000;
const TOO_FEW =
  "too few members' nodes agree on who may get the samples; " +
  "this client needs your member's node, or those of several others";
const LONE_WORD =
  "which series are private, and could lie to get their samples. " +
  "Reach your member's node, or set TWINLEDGER_EXPECT_PROTOCOL_3=1 to refuse such writes.";

/** Returns the answer that counts. Two answers agree if their JSON is the same. */
export async function trustedAnswer<T>(
  session: Session,
  recipient: RemoteNode,
  limit: Limit,
  attempt: Attempt<T>,
): Promise<T> {
  const own = ownNode(session);
  const enough = Math.max(session.nodes.neededForSamples, session.expectsProtocol3 ? 2 : 1);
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
    const members = votes.getOrInsert(substance, new Set()).add(node.member);
    if (!node.isOwn && enough === 1) warnOfLoneWord(session, [node.member]);
    return node.isOwn || members.size >= enough ? reply : undefined;
  };
  for (const group of [own ? [own] : [], others.slice(0, enough), others.slice(enough), spared]) {
    if (group === spared && takesLoneWord(session, recipient, [...votes.values()])) {
      const lone = (await replies.get(recipient)) as T;
      const [agreeing = []] = votes.values();
      warnOfLoneWord(session, [...agreeing].sort());
      // Silent nodes make the recipient look late. The next write must not start at them.
      for (const node of session.nodes.all.filter(isSpared)) session.nodes.demote(node);
      return lone;
    }
    const trusted = (await Promise.all(group.map(ask))).find(Boolean);
    if (trusted) return trusted.value;
  }
  await replies.get(recipient); // its own error says more
  return fail("CONNECTION_LOST", TOO_FEW);
}

/**
 * Returns whether too few votes are enough. They must agree. And either nobody has ever told of
 * protocol 3, or only the recipient's member has, and no other answers. Refusing would then protect
 * nothing: that member could have denied the protocol from the start.
 */
function takesLoneWord(session: Session, recipient: RemoteNode, votes: Set<string>[]): boolean {
  const reporting = [...session.reporters.members];
  const isAlone = [...reporting, ...(votes[0] ?? [])].every((it) => it === recipient.member);
  return !session.expectsProtocol3 && votes.length <= 1 && (reporting.length === 0 || isAlone);
}

/** Warns once, also if the members deny protocol 3, or that others have nodes: they could be lying. */
function warnOfLoneWord(session: Session, members: string[]): void {
  if (!session.warnsOfLoneWord) return;
  session.warnsOfLoneWord = false;
  warn(`only ${members.join(" and ")} ${members.length > 1 ? "say" : "says"} ${LONE_WORD}`);
}

/** Returns whether a node reports protocol 3, or that is more than one other member's claim. */
export async function learnProtocol(session: Session, node: RemoteNode, limit: Limit) {
  const { members } = session.reporters;
  const [own = ""] = session.nodes.caller.identity.name.split("/");
  const isKnown = members.size > 1 || members.has(node.member) || members.has(own);
  if (isKnown || session.expectsProtocol3) return true;
  const { protocol } = await node.call(ConsortiumService.method.getConsortium, {}, limit);
  session.noteProtocol(node, protocol);
  return members.has(node.member);
}

/** Returns a node of the own member that has not just failed to answer. */
export function ownNode(session: Session): RemoteNode | undefined {
  return session.nodes.first((node) => node.isOwn && !isSpared(node));
}

function isSpared(node: RemoteNode): boolean {
  return performance.now() < node.sparedUntil;
}
