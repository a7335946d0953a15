/** `ledger.approvals`: reads and answers the operations that wait for other identities. */

import { create } from "@bufbuild/protobuf";
import { fromHex, toHex } from "../core/bytes.js";
import { encode, Timestamp } from "../core/canonical.js";
import { errorsAs, fail, LedgerError, unproven } from "../core/errors.js";
import { pathName, twinName } from "../core/escapes.js";
import { domainHash } from "../core/hashes.js";
import { readMessage, writeMessage } from "../core/messages.js";
import { memberOf } from "../core/names.js";
import { fromNode } from "../core/untrusted.js";
import { fromWire } from "../core/values.js";
import type { Receipt as ReceiptMessage } from "../v1/block_pb.js";
import type * as wire from "../v1/consortium_service_pb.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import { bytes, fields, int, list, stored, str, time, tuple } from "../verify/shapes.js";
import { reasonOf } from "./failures.js";
import { type CallOptions, checkCount, type Limit, positive, version } from "./limit.js";
import { type Receipt, type Twin, twinOfMessage } from "./records.js";
import type { Sender, SendOptions } from "./sender.js";
import { checkText, fromCanonical, type Value } from "./values.js";

const { listApprovals, previewApproval } = ConsortiumService.method;

const DAY_MS = 86_400_000;
const PAGE_SIZE = 100;
/** The refusals that the signature of another identity may overcome. */
const SIGNATURES_MISSING = ["ACCESS_DENIED", "SIGN_OFF_MISSING", "NOT_A_VOTER", "PARTY_MISSING"];
const ENDINGS = ["executed", "declined", "withdrawn"] as const;

const RECORD = fields({
  asked: fields({ origin: fields({ authors: list(str), blockTime: time }) }),
  lifetimeUs: int,
  operations: list(bytes),
  reason: str,
  required: int,
  salt: bytes,
  seats: list(tuple(2)),
  status: str,
});

export type ApprovalStatus = "open" | "expired" | (typeof ENDINGS)[number];

/** A request to agree to operations. */
export interface Approval {
  readonly number: number;
  readonly status: ApprovalStatus;
  readonly asker: string;
  readonly reason: string;
  /** Who is asked, such as `member:polar`. */
  readonly parties: readonly string[];
  readonly expires: Timestamp;
  /** Their names are escaped. `JSON.stringify` omits them. */
  readonly operations: readonly Operation[];
  /** Computed from what was read. An answer names it, and so can count for nothing else. */
  readonly hash: string;
  /** One node's word. */
  readonly waitsForYou: boolean;
}

/** An approval, with one node's word on its twins. */
export interface ApprovalDetails extends Approval {
  /** Why it can no longer be executed. */
  readonly outdated: string | undefined;
  /** One for each twin that it hands over or sells. Show them to whoever accepts. */
  readonly conditions: readonly TwinCondition[];
  /** The block of the newest alarm among them, for `seen`. */
  readonly alarmHeight: number;
}

export interface TwinCondition {
  readonly twinId: string;
  /** Its values; not for a part. */
  readonly twin: Twin | undefined;
  /** Its open alarms by name, with the time of the first and the value of the last. */
  readonly alarms: readonly { name: string; count: number; first: Timestamp; value: Value }[];
  /** Whether it has others, which this identity may not read. */
  readonly hasHiddenAlarms: boolean;
  /** Whether a rule can open alarms that only a mirror knows. */
  readonly hasMirrorAlarms: boolean;
  readonly alarmHeight: number;
  /** Alarms from before this time were not looked for. */
  readonly uncheckedBefore: Timestamp | undefined;
  /** The twins that it contains, and that stay with the giver. */
  readonly partsLeft: readonly string[];
  /** For a sale: the member that keeps the thing, if that is not the buyer. */
  readonly staysWith: string | undefined;
}

export interface ApproveOptions extends SendOptions {
  /**
   * The `alarmHeight` that was shown. An open alarm from a later block, on a twin that your member
   * takes or buys, stops it with ALARM_UNSEEN. Without it, any open alarm does.
   */
  seen?: number;
  /** Such as "lid dented". It is recorded with the hand-over. Protocol 3. */
  reservation?: string;
}

/** If it is still open, others must answer too, or an event of the receipt has a `failure`. */
export interface AnsweredApproval {
  readonly status: ApprovalStatus;
  readonly receipt: Receipt;
}

export interface AskOptions extends CallOptions {
  /** How long it can be accepted; at most 30 days. Default: 7 days. */
  lifetimeMs?: number;
}

export class Approvals {
  readonly #sender: Sender;

  /** @internal */
  constructor(sender: Sender) {
    this.#sender = sender;
  }

  /** Returns an approval with the condition of its twins. Throws APPROVAL_NOT_FOUND. */
  async get(number: number, options: CallOptions = {}): Promise<ApprovalDetails> {
    checkCount(arguments, 2);
    return (await readApproval(this.#sender, number, this.#sender.session.limit(options)))[0];
  }

  /** Returns the open approvals that this identity may read, the newest first, by a node's word. */
  async open(options: CallOptions = {}): Promise<Approval[]> {
    checkCount(arguments, 1);
    return openApprovals(this.#sender, this.#sender.session.limit(options));
  }

  /**
   * Approves what `get` or `open` returned. The last approval executes the operations. Nothing is
   * signed if they would fail for another reason than missing signatures.
   *
   * @throws ALARM_UNSEEN, APPROVAL_DIFFERS, APPROVAL_CLOSED, APPROVAL_EXPIRED or APPROVAL_OUTDATED.
   */
  async approve(
    approval: Pick<Approval, "number" | "hash">,
    options: ApproveOptions = {},
  ): Promise<AnsweredApproval> {
    checkCount(arguments, 2);
    const limit = this.#sender.session.limit(options, "seen", "reservation", "certified");
    const { seen = 0, reservation = "", ...sending } = options;
    if (!Number.isSafeInteger(seen)) fail("BAD_REQUEST", "seen is an approval's alarmHeight");
    const [now, trial] = await this.#stillOpen(approval, limit);
    if (now.outdated) fail("APPROVAL_OUTDATED", `approval ${now.number}: ${now.outdated}`);
    refuseHopeless(trial);
    for (const each of now.operations) {
      errorsAs("PROTOCOL_UNKNOWN", () => readMessage(OperationSchema, bytesOf(each)));
    }
    const member = ownMember(this.#sender);
    for (const { kind } of now.operations) {
      if (kind.case !== "handOver" || kind.value.receiver !== member) continue;
      const { twinId } = kind.value;
      if (now.conditions.some((it) => it.twinId === twinId)) continue;
      const detail = `whoever has ${twinId} has not signed, so you cannot see its condition`;
      fail("BAD_HAND_OVER", fromNode(detail));
    }
    const unseen = now.conditions.find(
      (it) => it.alarmHeight > seen && gives(now, it.twinId, member),
    );
    if (unseen) fail("ALARM_UNSEEN", fromNode(alarmsOf(unseen)));
    const value = { ...reference(now), reservation: checkText(reservation) };
    return this.#answer(create(OperationSchema, { kind: { case: "approve", value } }), sending);
  }

  /**
   * Declines for this identity's party, for good. The asker withdraws the approval by it, and so
   * does an admin of the asker's member who is not asked.
   */
  async decline(
    approval: Pick<Approval, "number" | "hash">,
    options: { reason?: string } & SendOptions = {},
  ): Promise<AnsweredApproval> {
    checkCount(arguments, 2);
    const limit = this.#sender.session.limit(options, "reason", "certified");
    const { reason = "", ...sending } = options;
    const [now] = await this.#stillOpen(approval, limit);
    const value = { ...reference(now), reason: checkText(reason) };
    return this.#answer(create(OperationSchema, { kind: { case: "decline", value } }), sending);
  }

  async #stillOpen(shown: Pick<Approval, "number" | "hash">, limit: Limit) {
    if (typeof shown?.hash !== "string")
      fail("BAD_REQUEST", "pass an approval that get or open returned");
    const read = await readApproval(this.#sender, shown.number, limit);
    const [{ hash, status }, label] = [read[0], `approval ${shown.number}`];
    if (hash !== shown.hash) fail("APPROVAL_DIFFERS", `${label} has another hash`);
    if (status === "expired") fail("APPROVAL_EXPIRED", label);
    if (status !== "open") fail("APPROVAL_CLOSED", `${label} was ${status}`);
    return read;
  }

  async #answer(operation: Operation, options: SendOptions): Promise<AnsweredApproval> {
    const receipt = await this.#sender.submit(operation, options);
    const kinds = receipt.events.map((each) => each.kind);
    const status = ENDINGS.find((it) => kinds.includes(`APPROVAL_${it.toUpperCase()}`)) ?? "open";
    return { status, receipt };
  }
}

export function ownMember({ session }: Sender): string {
  return memberOf(session.nodes.caller.identity.name);
}

/** Returns an approval, whose record is proven with `verify`, and a simulation's receipt. */
export async function readApproval(
  sender: Sender,
  number: number,
  limit: Limit,
): Promise<[ApprovalDetails, ReceiptMessage | undefined]> {
  const { session, reads } = sender;
  const request = {
    number: version(positive("an approval's number", number)),
    withConditions: true,
  };
  return session.read(limit, async (node, each) => {
    const answer = await node.call(previewApproval, request, each);
    let record = answer.approval?.record;
    if (reads.verifies) {
      await reads.light.fresh(each, Number(answer.height));
      record =
        (await reads.state(`approval/${String(number).padStart(10, "0")}`, each)) ?? undefined;
    }
    if (!record) throw unproven(`approval ${number} is not there`);
    const waitsForCaller = answer.approval?.waitsForCaller ?? false;
    const approval = approvalOf({ number: request.number, record, waitsForCaller }, session.nowUs);
    const conditions = answer.conditions.map((it) =>
      conditionOf(it, answer.height, ownMember(sender)),
    );
    const alarmHeight = conditions.reduce((most, it) => Math.max(most, it.alarmHeight), 0);
    const details = { outdated: fromNode(answer.outdated) || undefined, conditions, alarmHeight };
    return [Object.assign(approval, details), answer.simulation?.receipt];
  });
}

export async function openApprovals({ session }: Sender, limit: Limit): Promise<Approval[]> {
  const approvals: Approval[] = [];
  let beforeNumber = 0n;
  do {
    const request = { openOnly: true, pageSize: PAGE_SIZE, beforeNumber };
    beforeNumber = await session.read(limit, async (node, each) => {
      const page = await node.call(listApprovals, request, each);
      if (request.beforeNumber && page.nextBeforeNumber >= request.beforeNumber)
        throw unproven("its pages do not advance");
      approvals.push(...page.approvals.map((it) => approvalOf(it, session.nowUs)));
      return page.nextBeforeNumber;
    });
  } while (beforeNumber);
  return approvals.filter((each) => each.status === "open");
}

/** Asks for approval of operations without values, which any node may see. Returns its number. */
export async function ask(
  sender: Sender,
  operations: Operation[],
  reason: string,
  { lifetimeMs = 7 * DAY_MS, timeoutMs, signal }: AskOptions,
): Promise<number> {
  const { session } = sender;
  const lifetimeUs = BigInt(Math.round(positive("lifetimeMs", lifetimeMs, 30 * DAY_MS) * 1000));
  const request = { operations: operations.map(bytesOf) };
  const { parties, required, simulation } = await session.read(
    session.limit({ timeoutMs, signal }),
    (node, each) => node.call(previewApproval, request, each),
  );
  refuseHopeless(simulation?.receipt);
  if (parties.length === 0) fail("APPROVAL_NOT_NEEDED", "you may do this alone, with submit");
  const value = { reason: checkText(reason), lifetimeUs, parties, required, operations };
  const asking = create(OperationSchema, { kind: { case: "askApproval", value } });
  const { events } = await sender.submit(asking, { timeoutMs, signal });
  return Number(events[0]?.subject) || fail("ANSWER_UNPROVEN", "its receipt names no approval");
}

/** Decodes a record, and computes its hash as docs/formats says under "Approvals". */
function approvalOf(
  listed: Pick<wire.ListedApproval, "number" | "record" | "waitsForCaller">,
  nowUs: bigint,
): Approval {
  return errorsAs("ANSWER_UNPROVEN", () => {
    const record = stored(listed.record, RECORD, "an approval's record");
    const { reason, lifetimeUs, required, operations, salt } = record;
    const { authors, blockTime } = record.asked.origin;
    const [asker, parties] = [str(authors[0]), record.seats.map(([party]) => str(party))];
    const content = encode([asker, reason, lifetimeUs, parties, required, operations, salt]);
    const expires = new Timestamp(blockTime.us + lifetimeUs);
    const approval: Approval = {
      number: Number(listed.number),
      status:
        ENDINGS.find((it) => it === record.status) ?? (nowUs > expires.us ? "expired" : "open"),
      ...{ asker, reason, parties, expires },
      operations: operations.map((raw) => readMessage(OperationSchema, raw, { newer: true })),
      hash: toHex(domainHash("approval", content)),
      waitsForYou: listed.waitsForCaller,
    };
    return Object.defineProperty(approval, "operations", { enumerable: false }); // it has bigints
  });
}

function conditionOf(message: wire.TwinCondition, height: bigint, reader: string): TwinCondition {
  const {
    twinId,
    values: twin,
    hasHiddenAlarms,
    hasMirrorAlarms,
    uncheckedBeforeUs,
    partsLeft,
  } = message;
  return {
    ...{ twinId, hasHiddenAlarms, hasMirrorAlarms, partsLeft },
    twin: twin && twinOfMessage(twin, height, reader),
    alarms: message.alarms.map(({ name, count, firstUs, value }) => ({
      name: pathName(name),
      count,
      first: new Timestamp(firstUs),
      value: value ? fromCanonical(fromWire(value)) : null,
    })),
    alarmHeight: Number(message.alarmHeight),
    uncheckedBefore: uncheckedBeforeUs ? new Timestamp(uncheckedBeforeUs) : undefined,
    staysWith: message.staysWith || undefined,
  };
}

/** Throws the failure of a simulation, unless more signatures may overcome it. */
function refuseHopeless(trial: ReceiptMessage | undefined): void {
  if (trial?.code && !SIGNATURES_MISSING.includes(trial.code))
    throw new LedgerError(...reasonOf(trial.code, `${trial.detail}; nothing was signed`));
}

/** Returns whether an approval hands a twin over, or sells it, to a member. */
function gives({ operations }: Approval, twinId: string, member: string): boolean {
  return operations.some(({ kind }) =>
    kind.case === "handOver"
      ? kind.value.twinId === twinId && kind.value.receiver === member
      : kind.case === "transferTwin" &&
        kind.value.twinId === twinId &&
        kind.value.newOwner === member,
  );
}

function alarmsOf({ twinId, alarms, hasHiddenAlarms }: TwinCondition): string {
  const known = alarms.map((each) => `the open alarm ${each.name}`);
  const hidden = hasHiddenAlarms ? ["open alarms that are hidden from you"] : [];
  return `${twinName(twinId)} has ${[...known, ...hidden].join(", and ")}`;
}

function reference({ number, hash }: Approval) {
  return { approval: BigInt(number), hash: fromHex(hash) };
}

function bytesOf(operation: Operation): Uint8Array {
  return writeMessage(OperationSchema, operation);
}
