/** Hands a twin over with its parts, and reads who has one. */

import { create } from "@bufbuild/protobuf";
import { Timestamp } from "../core/canonical.js";
import { fail } from "../core/errors.js";
import { escapeRelationship } from "../core/escapes.js";
import { memberOf } from "../core/names.js";
import { fromNode } from "../core/untrusted.js";
import { type HandOver, HandOverSchema } from "../v1/custody_pb.js";
import { OperationSchema } from "../v1/operation_pb.js";
import { TwinService } from "../v1/twin_service_pb.js";
import { fields, stored, str } from "../verify/shapes.js";
import { type AskOptions, ask, openApprovals, ownMember, readApproval } from "./approvals.js";
import { hasCode } from "./failures.js";
import type { Limit } from "./limit.js";
import type { Reads } from "./reads.js";
import type { Sender } from "./sender.js";
import { checkText, statedMicroseconds, type Time } from "./values.js";

const PARTS_MAX = 500;
const CLOCK_LEAD_US_MAX = 60_000_000n;

export interface HandOverOptions extends AskOptions {
  /** When it changed hands. Default: when the receiver accepts. */
  at?: Time;
  note?: string;
  /** Whether the twins that it contains go with it, and theirs. It must be given if there are any. */
  withParts?: boolean;
  /** The relationship from a twin to its parts. Default: `contains`. */
  relationship?: string;
}

/** Does the work of `twins.handOver`. `limitOf` limits each read. */
export async function handOver(
  sender: Sender,
  twinId: string,
  receiver: string,
  options: HandOverOptions,
  limitOf: () => Limit,
): Promise<number> {
  const { at, note = "", withParts } = options;
  if (typeof withParts !== "boolean" && withParts !== undefined)
    fail("BAD_REQUEST", "withParts is true or false");
  const observedAtUs = at === undefined ? undefined : statedMicroseconds(at);
  if (observedAtUs && observedAtUs > sender.session.nowUs + CLOCK_LEAD_US_MAX)
    fail("BAD_HAND_OVER_TIME", `${new Timestamp(observedAtUs).toJSON()} is in the future`);
  const relationship = escapeRelationship(options.relationship ?? "contains");
  const terms = { giver: ownMember(sender), receiver: checkText(receiver), observedAtUs };
  const whole = create(HandOverSchema, { ...terms, twinId, note: checkText(note) });
  const moves = new Map([[twinId, whole]]);
  // A recent head may lack a part that another program has just packed.
  if (sender.reads.verifies) await sender.reads.light.fetch(limitOf());
  // A map's iterator also yields what is added meanwhile.
  for (const [container, move] of moves) {
    await requireGiver(sender.reads, move, limitOf());
    if (withParts === false) break;
    const { relationships } = await sender.reads.twin(container, limitOf(), true);
    for (const { name, targetId } of relationships) {
      if (escapeRelationship(name) !== relationship || moves.has(targetId)) continue;
      if (!withParts) fail("PARTS_UNDECIDED", `${twinId} contains ${targetId}; set withParts`);
      if (moves.size === PARTS_MAX)
        fail("APPROVAL_TOO_LARGE", `${twinId} has over ${PARTS_MAX} parts; hand over fewer`);
      const part = { ...terms, twinId: targetId, container, relationship };
      moves.set(targetId, create(HandOverSchema, part));
    }
  }
  await refusePending(sender, moves, limitOf);
  const operations = [...moves.values()].map((value) =>
    create(OperationSchema, { kind: { case: "handOver", value } }),
  );
  return ask(sender, operations, note || "hand-over", options);
}

/** Returns the member that has a twin's thing. */
export async function custodian(reads: Reads, twinId: string, limit: Limit): Promise<string> {
  if (!reads.verifies) {
    const { custodian, owner } = await reads.session.read(limit, (node, each) =>
      node.call(TwinService.method.getAccess, { twinId }, each),
    );
    return custodian || owner;
  }
  const { owner } = await reads.twin(twinId, limit);
  const raw = await reads.state(`custody/${twinId}`, limit);
  return raw ? stored(raw, fields({ custodian: str }), "a twin's custody").custodian : owner;
}

async function requireGiver(reads: Reads, move: HandOver, limit: Limit): Promise<void> {
  const holder = await custodian(reads, move.twinId, limit).catch((error) => {
    if (move.container && hasCode(error, "TWIN_NOT_FOUND")) return "somebody else";
    throw error;
  });
  if (holder !== move.giver) fail("NOT_CUSTODIAN", fromNode(`${move.twinId} is with ${holder}`));
}

/** Refuses a second offer. Of two that are made in the same moment, only one can be accepted. */
async function refusePending(sender: Sender, moves: Map<string, HandOver>, limitOf: () => Limit) {
  const giver = ownMember(sender);
  for (const { number, asker, operations } of await openApprovals(sender, limitOf())) {
    const offer = operations
      .flatMap(({ kind }) => (kind.case === "handOver" ? [kind.value] : []))
      .find((each) => each.giver === giver && moves.has(each.twinId));
    if (!offer || memberOf(asker) !== giver) continue; // anybody can ask about any twin
    const [{ outdated }] = await readApproval(sender, number, limitOf());
    const detail = `approval ${number} offers ${offer.twinId} to ${offer.receiver}`;
    if (!outdated) fail("HAND_OVER_PENDING", fromNode(detail));
  }
}
