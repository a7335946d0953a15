/** The plain sentences for a transaction's outcome, with what approvals and rules did after it. */

import { toHex } from "../core/bytes.js";
import { partition } from "../core/names.js";
import type { BlockHeader, CheckedBlock, Effect, ReceiptEvent } from "../verify/result.js";
import { day } from "./formats.js";
import { done, requested } from "./operations.js";
import { name, names } from "./phrases.js";

type Disclosed = (event: ReceiptEvent) => Effect | undefined;

/** The sentence that a receipt's event adds to the words of its operation. */
const RESULTS = new Map<string, (subject: string) => string>([
  ["PROPOSED", (it) => `That opened the vote on proposal ${it}, and did not yet decide it.`],
  ["VOTED", (it) => `That did not yet decide proposal ${it}.`],
  ["PROPOSAL_PASSED", (it) => `With that, proposal ${it} passed.`],
  ["PROPOSAL_REJECTED", (it) => `With that, proposal ${it} failed.`],
  ["WITNESS_DISQUALIFIED", (it) => `With that, the key of ${it} was disqualified.`],
  ["APPROVAL_ASKED", (it) => `That opened approval ${it}, and did not yet change anything.`],
  ["DECLINED", (it) => `That did not yet end approval ${it}.`],
  ["APPROVAL_DECLINED", (it) => `With that, approval ${it} ended unexecuted.`],
  ["APPROVAL_WITHDRAWN", (it) => `With that, approval ${it} was withdrawn by its asker's side.`],
]);
const UNDISCLOSED = "its content is not in this file.";

/** Yields the sentences for one entry of a block. */
export function* outcomeSentences(
  header: BlockHeader,
  { transaction, receipt, effects }: CheckedBlock["entries"][number],
): Generator<string> {
  if (!transaction) {
    // Its signatures may be forged, so nobody may be named as its author.
    yield "One entry did not count in this block: neither its author nor its content is proven.";
    return;
  }
  const [date, authors] = [day(header.timeUs), names(transaction.authors)];
  const { operations } = transaction.body;
  if (receipt.outcome !== "COMMITTED") {
    yield `On ${date} the ledger REJECTED a request by ${authors}. It changed nothing.`;
    yield* operations.map((each) => `Rejected, not done: the request to ${requested(each)}.`);
    return;
  }
  const changes = operations.flatMap((operation, index) => {
    const event = receipt.events[index];
    return event ? [`${authors} ${done(operation)}.${result(event)}`] : [];
  });
  if (changes.length === 1) {
    yield `On ${date} ${changes[0]}`;
  } else {
    yield `On ${date} ${authors} made ${changes.length} changes in one transaction; all took effect.`;
    yield* changes.map((each, index) => `Change ${index + 1}: ${each}`);
  }
  const byId = new Map(effects.map((effect) => [toHex(effect.id), effect]));
  const disclosed: Disclosed = ({ effect }) => (effect ? byId.get(toHex(effect)) : undefined);
  // The events of approvals come before those of rules.
  const firstFiring = receipt.events.findIndex(beginsFiring);
  const end = firstFiring < 0 ? receipt.events.length : firstFiring;
  yield* executions(receipt.events.slice(0, end), disclosed);
  yield* firings(receipt.events.slice(end), disclosed);
}

/** Returns whether an event begins a rule's turn on one twin. The events of its effects follow. */
export function beginsFiring({ kind }: ReceiptEvent): boolean {
  return kind === "RULE_FIRED" || kind === "RULE_FAILED";
}

function result({ kind, subject }: ReceiptEvent): string {
  const sentence = RESULTS.get(kind);
  return sentence ? ` ${sentence(name(subject))}` : "";
}

function* executions(events: ReceiptEvent[], disclosed: Disclosed): Generator<string> {
  for (const event of events) {
    const [effect, subject] = [disclosed(event), name(event.subject)];
    if (event.kind === "APPROVAL_EXECUTED") {
      yield `After that the ledger executed approval ${subject}.`;
    } else if (event.kind === "APPROVAL_DEFERRED") {
      yield `Approval ${subject} could NOT be executed then, and stayed open.`;
    } else if (effect) {
      yield `By it ${names(effect.authors)} ${done(effect.operation)}.`;
    } else if (event.effect) {
      const made = event.version ? `version ${event.version} of` : "a change about";
      yield `It made ${made} ${subject}; ${UNDISCLOSED}`;
    }
  }
}

function* firings(events: ReceiptEvent[], disclosed: Disclosed): Generator<string> {
  let failed = false;
  for (const event of events) {
    const effect = disclosed(event);
    if (beginsFiring(event)) {
      failed = event.kind === "RULE_FAILED";
      yield firing(event.subject, failed);
    } else if (!failed) {
      yield effect
        ? `That rule ${done(effect.operation)}.`
        : `That rule made version ${event.version} of ${name(event.subject)}; ${UNDISCLOSED}`;
    }
  }
}

function firing(subject: string, failed: boolean): string {
  const [version, twins] = partition(subject, " ");
  const [twinId, relatedId] = partition(twins, " ");
  const rule = `the rule ${name(version)}`;
  const twin = name(twinId) + (relatedId && ` for the related twin ${name(relatedId)}`);
  return failed
    ? `After that ${rule} FAILED on ${twin} and changed nothing; the transaction stands.`
    : `After that ${rule} fired on ${twin}.`;
}
