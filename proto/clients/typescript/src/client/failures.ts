/**
 * Converts gRPC's errors to the project's, and says what each means for a request.
 *
 *     LedgerError            has a code from the catalogue
 *     |-- NotAccepted        the node refused the request
 *     |   |-- NotReached     no connection was made, so the node never saw the request
 *     |   |-- NotSigned      the caller's own key failed
 *     |   `-- NotTrusted     the client can ask too few members to hand a value to any
 *     |-- Unconfirmed        too few nodes refused, and the others were busy
 *     |-- NoEffect           the transaction has no effect and never will
 *     |   |-- Rejected       it is in a block, or was kept out for a private or unfit value
 *     |   `-- Expired        it is in no block, and the ledger's time has passed its expiry
 *     `-- OutcomeUnknown     a node may have the transaction (in signing.ts)
 */

import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { status as Status, type StatusObject } from "@grpc/grpc-js";
import { CATALOGUE, type Code } from "../core/codes.js";
import { type ErrorFields, LedgerError, unproven } from "../core/errors.js";
import { fromNode } from "../core/untrusted.js";
import type { Receipt as ReceiptMessage } from "../v1/block_pb.js";
import type { Receipt } from "./records.js";

/** The node did not accept the request, but it or another node may do so later. */
export const REFUSED_FOR_NOW = new Set<Code>([
  "POOL_FULL",
  "NO_LEADER",
  "STOPPING",
  "DRAINING",
  "TIME_UNCERTAIN",
  "OVERLOADED",
  "REQUEST_TIMEOUT",
  "RATE_LIMITED",
  "DISK_LOW",
  "HEIGHT_NOT_REACHED",
  "NOT_CERTIFIED",
]);
/** The node may have accepted the request. */
export const NO_ANSWER = new Set<Code>(["CONNECTION_LOST", "OUTCOME_UNKNOWN"]);
export const RETRYABLE = new Set<Code>([...REFUSED_FOR_NOW, ...NO_ANSWER]);

const CONNECTION_STATUSES = [
  Status.UNAVAILABLE,
  Status.DEADLINE_EXCEEDED,
  Status.CANCELLED,
  Status.INTERNAL,
  Status.UNKNOWN,
];
/** If grpc-js changes these words, such a node counts as one that may have got the request. */
const NEVER_SENT = /^No connection established/;
/** The longest delay that an honest node asks for. */
const RETRY_AFTER_US_MAX = 5_000_000;

/** A node's answer that it has not accepted a request. */
export class NotAccepted extends LedgerError {
  /** How many messages of a stream the node had read before. */
  messagesRead = Number.POSITIVE_INFINITY;
}

export class NotReached extends NotAccepted {
  override messagesRead = 0;

  constructor(detail: string) {
    super("CONNECTION_LOST", detail);
  }

  /** The same failure with its own code, if TLS prevented the connection. */
  get tlsError(): LedgerError | undefined {
    if (/certificate/i.test(this.detail))
      return new NotAccepted("CERTIFICATE_MISMATCH", this.detail);
    if (/wrong version number/.test(this.detail))
      return new NotAccepted("TLS_MISSING", this.detail);
    return undefined;
  }
}

export class NotSigned extends NotAccepted {
  override messagesRead = 0;
}

export class NotTrusted extends NotAccepted {
  constructor(detail: string) {
    super("NODE_NOT_TRUSTED", detail);
  }
}

export class Unconfirmed extends LedgerError {}

/** The transaction has no effect and never will. It is safe to sign its operations again. */
export class NoEffect extends LedgerError {}

/** The ledger's time has passed the transaction's expiry, and it is in no block. */
export class Expired extends NoEffect {
  override name = "Expired";

  constructor(transactionId: string) {
    super("EXPIRED", `transaction ${transactionId}`);
  }
}

/** The transaction had no effect. `receipt.height` is its block, or 0 if it reached none. */
export class Rejected extends NoEffect {
  override name = "Rejected";

  constructor(
    code: Code,
    detail: string,
    readonly receipt: Receipt,
    fields?: ErrorFields,
  ) {
    super(code, detail, 0, fields);
  }
}

/** The own member's node, or a trusted answer, has refused a plain value. No other may be asked. */
export class KeptOut extends Rejected {}

export function hasCode(error: unknown, ...codes: Code[]): boolean {
  return error instanceof LedgerError && codes.includes(error.code);
}

/** Converts whatever handling an answer threw: another node's answer may still be valid. */
export function fromAnswer(error: unknown, address: string): LedgerError {
  if (error instanceof LedgerError) return error;
  const detail = `${address}: it cannot be read (${fromNode(String(error))})`;
  return Object.assign(unproven(detail), { cause: error });
}

/** Returns the code and the detail of a node's error. A newer node may have other codes. */
export function reasonOf(code: string, message: string): [Code, string] {
  if (!Object.hasOwn(CATALOGUE, code)) {
    return ["INTERNAL", fromNode(`unknown code ${code}: ${message}`)];
  }
  const { sentence } = CATALOGUE[code as Code];
  const detail = message.startsWith(sentence) ? message.slice(sentence.length) : message;
  return [code as Code, fromNode(detail.replace(/^: |\.$/g, ""))];
}

/** Bounds the number and the size of a node's fields. */
function fieldsOf(sent: ErrorFields): ErrorFields {
  const entries = Object.entries(sent).flatMap(([key, text]) =>
    text && text.length <= 512 && /^[a-z][a-z0-9_]{0,31}$/.test(key) ? [[key, fromNode(text)]] : [],
  );
  return Object.fromEntries(entries.slice(0, 16));
}

/** Converts an error that a node itself reports. */
export function fromMessage(
  error: { code: string; message: string; fields: ErrorFields },
  retryAfterUs: number,
): LedgerError {
  const reason = reasonOf(error.code, error.message);
  if (NO_ANSWER.has(reason[0]) || reason[0] === "INTERNAL") return new LedgerError(...reason);
  const delayUs = Math.min(Math.max(0, retryAfterUs), RETRY_AFTER_US_MAX);
  return new NotAccepted(...reason, delayUs, fieldsOf(error.fields));
}

export function rejectionOf(reported: ReceiptMessage, receipt: Receipt): Rejected {
  const { code, detail, failedOperation, fields } = reported;
  const where = detail || `block ${receipt.height}, transaction ${receipt.index}`;
  const which = failedOperation ? ` (operation ${failedOperation}, counted from 0)` : "";
  const reason = reasonOf(code, where + which);
  return new Rejected(...reason, receipt, fieldsOf(fields));
}

/** Converts the status of a failed call. A node that is connected cannot claim that it was not. */
export function fromRpc(status: StatusObject, address: string, isConnected: boolean): LedgerError {
  const [trailer] = status.metadata?.get("grpc-status-details-bin") ?? [];
  try {
    const reported = trailer instanceof Uint8Array && fromStatusDetails(trailer);
    if (reported) return reported;
  } catch {
    // The other side may send any details.
  }
  const details = status.details ?? "";
  const text = fromNode(`${address}: ${details.replace(/\.? Resolution note:.*/s, "")}`);
  if (!isConnected && NEVER_SENT.test(details)) return new NotReached(text);
  if (CONNECTION_STATUSES.includes(status.code)) return new LedgerError("CONNECTION_LOST", text);
  if (status.code !== Status.RESOURCE_EXHAUSTED) return new LedgerError("BAD_REQUEST", text);
  return new LedgerError(text.includes("larger than max") ? "TOO_LARGE" : "OVERLOADED", text);
}

/** Reads a google.rpc.Status with its ErrorInfo and RetryInfo, for which there are no stubs. */
function fromStatusDetails(raw: Uint8Array): LedgerError | undefined {
  const status = new Fields(raw);
  const detail = (type: string) =>
    status
      .messages(3)
      .find((any) => any.text(1).endsWith(`/google.rpc.${type}`))
      ?.messages(2)[0];
  const info = detail("ErrorInfo");
  if (info?.text(2) !== "twinledger") return undefined;
  const delay = detail("RetryInfo")?.messages(1)[0];
  const delayUs = delay ? delay.number(1) * 1e6 + delay.number(2) / 1e3 : 0;
  const named = info.messages(3).filter((entry) => entry.text(1).startsWith("field_"));
  const fields = Object.fromEntries(
    named.map((it) => [it.text(1).replace("field_", ""), it.text(2)]),
  );
  const failure = fromMessage({ code: info.text(1), message: status.text(2), fields }, delayUs);
  const read = info.messages(3).find((entry) => entry.text(1) === "messages_read");
  if (read && failure instanceof NotAccepted)
    failure.messagesRead = Number.parseInt(read.text(2), 10);
  return failure;
}

/** The fields of a message without a schema, by number. */
class Fields {
  readonly #bytes: [number, Uint8Array][] = [];
  readonly #numbers = new Map<number, number>();

  constructor(raw: Uint8Array) {
    const reader = new BinaryReader(raw);
    while (reader.pos < reader.len) {
      const [field, type] = reader.tag();
      if (type === WireType.LengthDelimited) this.#bytes.push([field, reader.bytes()]);
      else if (type === WireType.Varint) this.#numbers.set(field, Number(reader.int64()));
      else reader.skip(type, field);
    }
  }

  messages(field: number): Fields[] {
    return this.#bytes.filter(([each]) => each === field).map(([, raw]) => new Fields(raw));
  }

  text(field: number): string {
    return new TextDecoder().decode(this.#bytes.find(([each]) => each === field)?.[1]);
  }

  number(field: number): number {
    return this.#numbers.get(field) ?? 0;
  }
}
