/**
 * Builds transactions and signs them. Those of the same authors that wait at the same moment share
 * one signature (docs/formats, "Transaction"), which spares every node all checks but one.
 */

import { hash, randomBytes } from "node:crypto";
import {
  create,
  type DescField,
  type DescMessage,
  type MessageInitShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { isBytes } from "../core/bytes.js";
import { fail, LedgerError } from "../core/errors.js";
import { inDomain } from "../core/hashes.js";
import { readMessage, writeMessage } from "../core/messages.js";
import { excerpt } from "../core/untrusted.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import {
  SignedTransactionSchema,
  type TransactionBody,
  TransactionBodySchema,
} from "../v1/transaction_pb.js";
import { checkIdentity, type Identity, signAs } from "./credentials.js";
import { hasCode, NotAccepted } from "./failures.js";
import { labelsOf, withoutLabelPrefix } from "./labels.js";
import { checkText } from "./values.js";

/** An operation: a message from `operations` or from the stubs, or a plain object of its form. */
export type OperationInput = MessageInitShape<typeof OperationSchema>;

/** A creation or a migration. */
export type ModelChange = { readonly twinId: string; readonly model: string };

const SALT_BYTES = 16;
/** The beginning of the salt of a transaction that is declared public. */
export const PUBLIC_SALT: Uint8Array = Buffer.from("PUB!");
const GROUP_MAX = 64;
/** The first byte of a group's signature. */
const GROUP_SUITE = Uint8Array.of(2);
const ID_DOMAIN = inDomain("transaction");
/** A larger transaction is signed alone: a group's path might take it over a consortium's limit. */
const GROUPED_BYTES_MAX = 32_768;
const GROUP_SIGNATURE_BYTES_MAX = 265;
/** An observation further ahead has a wrong unit or year. */
const LEAD_US_MAX = 366n * 86_400_000_000n;
/** The operations after which nodes may refuse their sender. */
const ENDING_KEYS = ["revokeIdentity", "rotateKey", "propose", "vote", "approve"];

/** Writes each SignedTransaction. Unlike `toBinary`, it keeps its buffer. */
const writer = new BinaryWriter();

/** A signed transaction. Sending it twice, to any nodes, has one effect and gives one receipt. */
export class SignedTransaction {
  /** @internal Use `ledger.sign` or `SignedTransaction.fromBytes`. */
  constructor(
    /** Its id, in hex. */
    readonly id: string,
    /** Store these to learn its outcome after a restart. */
    readonly bytes: Uint8Array,
    /** @internal */
    readonly deliveries: Deliveries,
  ) {}

  /** Reads stored bytes, or throws MALFORMED. They count as sent, since they may have been. */
  static fromBytes(bytes: Uint8Array): SignedTransaction {
    const { body } = readMessage(SignedTransactionSchema, bytes);
    const { operations } = readMessage(TransactionBodySchema, body, { newer: true });
    if (operations.length === 0) fail("NO_OPERATIONS");
    const deliveries = new Deliveries(operations, 1);
    return new SignedTransaction(sha256(ID_DOMAIN, body), new Uint8Array(bytes), deliveries);
  }
}

/**
 * Counts the deliveries of a transaction that were not refused, so that a node may have it.
 *
 * A delivery counts from before it starts, and only a refusal by the very node that it went to
 * cancels it. Any other ending therefore leaves the outcome open, with no special handling.
 */
export class Deliveries {
  /** Whether the transaction's own effect may make nodes refuse its sender. */
  readonly mayEndKeys: boolean;
  readonly modelChanges: ModelChange[] = [];

  constructor(
    operations: readonly Operation[],
    public open = 0,
  ) {
    this.mayEndKeys = operations.some(({ kind }) => !kind.case || ENDING_KEYS.includes(kind.case));
    for (const { kind } of operations) {
      if (kind.case !== "createTwin" && kind.case !== "migrateTwin") continue;
      this.modelChanges.push({ twinId: kind.value.twinId, model: kind.value.model });
    }
  }

  /** Records the failure of a delivery. */
  end(failure: unknown): void {
    // An honest node may refuse the sender just because a liar got the transaction ordered.
    const isOwnEffect = this.mayEndKeys && hasCode(failure, "TOKEN_REFUSED", "IDENTITY_REVOKED");
    if (failure instanceof NotAccepted && !isOwnEffect) this.open--;
  }
}

/** A node may have the transaction, but none reports its outcome. Do not sign it again. */
export class OutcomeUnknown extends LedgerError {
  override name = "OutcomeUnknown";

  constructor(
    /** `ledger.send(error.transaction)` asks again, and never applies it twice. */
    readonly transaction: SignedTransaction,
    cause: unknown,
  ) {
    const reason = cause instanceof LedgerError ? cause.summary : "the call was aborted";
    super("OUTCOME_UNKNOWN", `transaction ${transaction.id}; ${reason}`);
    this.cause = cause;
  }

  override get nextStep(): string {
    return "Call ledger.send(error.transaction). If you repeat the write, both may take effect.";
  }
}

/** A transaction that is complete but for its signatures. */
export class Draft {
  body!: Uint8Array;
  id!: string;
  /** As the caller gave them, but without the prefix of a label. */
  readonly operations: readonly Operation[];
  /** Those of its new twins that may be short names of models. */
  readonly labels: readonly string[];
  readonly deliveries: Deliveries;

  constructor(
    chainId: Uint8Array,
    readonly authors: readonly Identity[],
    input: OperationInput | readonly OperationInput[],
    nowUs: bigint,
    lifetimeMs: number,
    readonly isPublic: unknown = false,
  ) {
    const given = [input].flat().map((each) => checkOperation(each, nowUs));
    const operations = given.map(withoutLabelPrefix);
    this.labels = labelsOf(given);
    if (operations.length === 0) fail("NO_OPERATIONS");
    if (!Array.isArray(authors) || !authors[0]) fail("BAD_REQUEST", "authors lists all who sign");
    if (typeof isPublic !== "boolean") fail("BAD_REQUEST", "public is true or false");
    const body = create(TransactionBodySchema, {
      chainId,
      authors: authors
        .map(checkIdentity)
        .map(({ name, publicKey }) => ({ identity: name, publicKey, suite: 1 })),
      expiresAtUs: nowUs + BigInt(Math.round(lifetimeMs * 1000)),
      salt: isPublic ? Buffer.concat([PUBLIC_SALT, nextSalt()], SALT_BYTES) : nextSalt(),
      operations,
    });
    this.encode(body);
    [this.operations, this.deliveries] = [operations, new Deliveries(operations)];
  }

  encode(body: TransactionBody): void {
    try {
      this.body = writeMessage(TransactionBodySchema, body);
    } catch (error) {
      throw new LedgerError("BAD_REQUEST", error instanceof Error ? error.message : "");
    }
    this.id = sha256(ID_DOMAIN, this.body);
  }

  get fitsGroup(): boolean {
    return this.body.length + this.authors.length * GROUP_SIGNATURE_BYTES_MAX <= GROUPED_BYTES_MAX;
  }

  withSignatures(signatures: Uint8Array[]): SignedTransaction {
    writer.tag(1, WireType.LengthDelimited).bytes(this.body);
    for (const signature of signatures) writer.tag(2, WireType.LengthDelimited).bytes(signature);
    return new SignedTransaction(this.id, writer.finish(), this.deliveries);
  }
}

let salts = Buffer.alloc(0);

/** Random bytes are drawn in bulk, because each call costs as much as encoding a transaction. */
function nextSalt(): Uint8Array {
  if (salts.length === 0) salts = randomBytes(256 * SALT_BYTES);
  const salt = salts.subarray(0, SALT_BYTES);
  salts = salts.subarray(SALT_BYTES);
  return salt;
}

function checkOperation(input: OperationInput, nowUs: bigint): Operation {
  checkFields(OperationSchema, input, 0);
  const operation = create(OperationSchema, input);
  const { value } = operation.kind;
  if (!value) fail("UNKNOWN_OPERATION", "its kind is not set");
  if ("observedAtUs" in value && (value.observedAtUs ?? 0n) > nowUs + LEAD_US_MAX) {
    fail("BAD_SAMPLE_TIME", "the time of observation is more than a year in the future");
  }
  return operation;
}

/** Refuses what protobuf would silently drop or convert, such as a misspelt field. */
function checkFields(schema: DescMessage, message: unknown, depth: number): void {
  if (
    typeof message !== "object" ||
    !message ||
    Symbol.iterator in message ||
    "then" in message ||
    depth > 100
  ) {
    fail("BAD_REQUEST", `expected a message ${schema.name}`);
  }
  for (const key of Object.keys(message)) {
    const content = Reflect.get(message, key);
    if (key === "$unknown" || content === undefined) continue; // a node judges fields from a parser
    if (key === "$typeName" && content === schema.typeName) continue;
    const member = schema.members.find((each) => each.localName === key);
    if (!member) fail("UNKNOWN_FIELD", `${schema.name} has no ${excerpt(key)}`);
    if (member.kind === "field") {
      const isList = member.fieldKind === "list";
      if (isList !== Array.isArray(content)) fail("BAD_REQUEST", `${member} has the wrong type`);
      for (const item of isList ? content : [content]) checkField(member, item, depth);
    } else if (
      content?.case ||
      Object.values(content ?? [null]).some((each) => each !== undefined)
    ) {
      const field = member.fields.find((each) => each.localName === content?.case);
      if (!field)
        fail("UNKNOWN_FIELD", `${schema.name}.${key} is {case, value}, with a known case`);
      checkField(field, content.value, depth);
    }
  }
}

function checkField(field: DescField, content: unknown, depth: number): void {
  if (field.message) {
    checkFields(field.message, content, depth + 1);
  } else if (!fitsScalar(field.scalar, content)) {
    fail("BAD_REQUEST", `${field} has the wrong type`);
  } else if (typeof content === "string") {
    checkText(content);
  }
}

/** The encoder checks the ranges of numbers. */
function fitsScalar(type: ScalarType | undefined, content: unknown): boolean {
  if (type === ScalarType.STRING) return typeof content === "string";
  if (type === ScalarType.BOOL) return typeof content === "boolean";
  if (type === ScalarType.BYTES) return isBytes(content);
  if (type === ScalarType.DOUBLE) return typeof content === "number";
  return typeof content === "bigint" || Number.isSafeInteger(content);
}

// Hashes stay in hex here. Node.js allocates a text much faster than an array of bytes.

function sha256(...parts: Uint8Array[]): string {
  return hash("sha256", Buffer.concat(parts));
}

function bytesOf(hex: string): Buffer {
  return Buffer.from(hex, "hex");
}

/** Returns the root over some ids, and each one's path of siblings from its leaf upwards. */
function groupTree(ids: string[]): { root: string; paths: string[] } {
  if (ids.length === 1) return { root: sha256(bytesOf(`00${ids[0]}`)), paths: [""] };
  const half = ids.length >> 1;
  const [left, right] = [groupTree(ids.slice(0, half)), groupTree(ids.slice(half))];
  const root = sha256(bytesOf(`01${[left.root, right.root].sort().join("")}`));
  const paths = [
    ...left.paths.map((it) => it + right.root),
    ...right.paths.map((it) => it + left.root),
  ];
  return { root, paths };
}

/** Signs drafts of the same authors, and returns the signatures of each. */
async function signGroup(first: Draft, drafts: Draft[]): Promise<Uint8Array[][]> {
  const tree = drafts.length > 1 ? groupTree(drafts.map((draft) => draft.id)) : undefined;
  const message = tree
    ? inDomain("sign-group", bytesOf(tree.root))
    : inDomain("sign-transaction", first.body);
  const signatures: Uint8Array[] = [];
  for (const author of first.authors) signatures.push(await signAs(author, message));
  if (!tree) return [signatures];
  return tree.paths.map((path) =>
    signatures.map((each) => Buffer.concat([GROUP_SUITE, each, bytesOf(path)])),
  );
}

/** Signs together the drafts that are handed in during one turn of the event loop. */
export class SigningQueue {
  #open: { first: Draft; drafts: Draft[]; signatures: Promise<Uint8Array[][]> } | undefined;

  async sign(draft: Draft): Promise<SignedTransaction> {
    let group = this.#open;
    if (!group || group.drafts.length === GROUP_MAX || !canShare(group.first, draft)) {
      const drafts: Draft[] = [];
      const signatures = new Promise(setImmediate).then(() => {
        if (this.#open?.drafts === drafts) this.#open = undefined;
        return signGroup(draft, drafts);
      });
      group = this.#open = { first: draft, drafts, signatures };
    }
    const position = group.drafts.push(draft) - 1;
    return draft.withSignatures((await group.signatures)[position] ?? []);
  }
}

function canShare(one: Draft, other: Draft): boolean {
  const isAlike = one.authors.every((author, index) => author === other.authors[index]);
  return isAlike && one.authors.length === other.authors.length && one.fitsGroup && other.fitsGroup;
}
