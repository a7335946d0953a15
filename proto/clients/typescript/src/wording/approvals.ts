/** The plain sentences for the record of an approval. */

import type { ApprovalRecord, BlockHeader, VerifiedApproval } from "../verify/result.js";
import { legibleQuote, moment } from "./formats.js";
import { requested } from "./operations.js";
import { listing, name, names, plural, subjectPhrase, when } from "./phrases.js";

type Counted = VerifiedApproval["executedBy"];

/** Yields what was asked, the answers and the outcome. Only an approval `file` has signatures. */
export function* approvalSentences(
  record: ApprovalRecord,
  header: BlockHeader,
  file?: VerifiedApproval,
): Generator<string> {
  const { asked, seats, closed } = record;
  const [changes, counted] = [record.operations.map(requested), file?.executedBy ?? null];
  const wanted = changes.length === 1 ? changes[0] : `make ${plural(changes.length, "change")}`;
  const asking = `${name(asked.identity)} asked on ${moment(asked.origin.blockTimeUs)}`;
  yield `${outcome(record, header, counted)} In it ${asking} to ${wanted}.`;
  if (changes.length > 1) {
    yield* changes.map((each, index) => `Change ${index + 1} that was asked for: to ${each}.`);
  }
  yield `The reason given was ${legibleQuote(record.reason)}.`;
  const parties = listing(seats.map((seat) => subjectPhrase(seat.party)));
  yield `It needed the approval of at least ${record.required} of these: ${parties}.`;
  yield* seats.map((seat) => seatSentence(seat, counted));
  if (record.status === "withdrawn" && closed) {
    yield `${name(closed.identity)} withdrew it${because(closed.reason)}.`;
  }
  yield file
    ? "This file holds the signature of each of them, all for exactly this content."
    : "Their signatures are not in this file.";
}

function outcome(record: ApprovalRecord, header: BlockHeader, counted: Counted): string {
  const label = `approval ${record.number}`;
  const status =
    record.status === "open" && header.timeUs > record.expiresAtUs ? "expired" : record.status;
  if (!record.closed) {
    const standing = status === "expired" ? "had EXPIRED" : "was still OPEN";
    return `On ${when(header)} ${label} ${standing}, and had changed nothing.`;
  }
  const time = moment(record.closed.origin.blockTimeUs);
  if (status !== "executed") {
    return `On ${time} ${label} was ${status.toUpperCase()}, and it changed nothing.`;
  }
  const approvers = counted?.length ? `, with the approval of ${names(counted)}` : "";
  return `On ${time} the ledger executed ${label}${approvers}.`;
}

function seatSentence(
  { party, answer }: ApprovalRecord["seats"][number],
  counted: Counted,
): string {
  if (!answer) return `Nobody answered for ${subjectPhrase(party)}.`;
  const who = `On ${moment(answer.origin.blockTimeUs)} ${name(answer.identity)}`;
  const text = `${who} ${answer.approves ? "approved" : "DECLINED"} for ${subjectPhrase(party)}`;
  if (answer.approves && counted && !counted.includes(answer.identity)) {
    return `${text}, but that did NOT count: its key had ended before the execution.`;
  }
  return `${text}${because(answer.reason)}.`;
}

function because(reason: string): string {
  return reason && `, giving the reason ${legibleQuote(reason)}`;
}
