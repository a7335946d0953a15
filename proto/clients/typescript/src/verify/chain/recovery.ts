/**
 * Recovery files, with which the members open a new epoch after their quorum was lost.
 *
 * The file contains its own proof, from genesis, of the head at its fork. Its signatures are checked
 * against the admins there, and the consortium of the new epoch then follows from the file alone.
 */

import { equal, isAscending, natural, toHex, utf8 } from "../../core/bytes.js";
import { fail, LedgerError } from "../../core/errors.js";
import { domainHash, inDomain } from "../../core/hashes.js";
import { memberOf, partition } from "../../core/names.js";
import { excerpt } from "../../core/untrusted.js";
import type { Certificate, Consortium, Member, MemberNode, Recovery } from "../ledger-types.js";
import { checkDistinct, doubled } from "./consortium.js";
import { type Json, JsonField } from "./json.js";
import { epochOf } from "./notes.js";
import { checkLine, parseJoinFile, parseSignedFile, type SignedFile } from "./signed-files.js";
import { witnessSet } from "./witnesses.js";

const BYTES_MAX = 4 << 20;
/** Each key of a join file takes 10 ms to check, so a full recovery file could take minutes. */
const UNVOUCHED_CHARACTERS_MAX = 16 << 10;

type Joining = ReturnType<typeof parseJoinFile>;
type Statement = ReturnType<typeof parseStatement>;

/** A recovery file that is consistent in itself. Only `judge` checks who signed it. */
export interface RecoveryFile {
  readonly recovery: Recovery;
  readonly chainId: Uint8Array;
  readonly file: SignedFile;
  readonly statements: readonly Statement[];
  readonly members: readonly Joining[];
}

/**
 * Parses a recovery file, or throws RECOVERY_INVALID, STATEMENT_INVALID or JOIN_INVALID.
 *
 * @param vouch Is called before the join files are read, if they are long. It throws unless a quorum
 *   signed the file.
 */
export function parseRecovery(
  raw: Uint8Array,
  vouch?: (file: SignedFile, fork: Recovery["fork"]) => void,
): RecoveryFile {
  const file = parseSignedFile(raw, "RECOVERY_INVALID", BYTES_MAX);
  const signedBy = file.lines.map((line) => line.name);
  const twice = doubled(signedBy);
  if (twice !== undefined) invalid(`${excerpt(twice)} has signed it twice`);
  const top = JsonField.load("RECOVERY_INVALID", file.body, "the file").fields(
    ["format", "chain_id", "epoch", "fork", "may_be_lost", "statements", "members"],
    [],
    "",
  );
  if (top("format").whole() !== 1n) invalid("this version reads format 1");
  const [chainId, epoch, fork] = [
    top("chain_id").hexKey(),
    top("epoch").whole(1n),
    readFork(top("fork")),
  ];
  const statements = readFiles(top("statements"), parseStatement, (it) => it.node);
  const lengths = top("members").items(({ value }) =>
    typeof value === "string" ? value.length : 0,
  );
  if (lengths.reduce((sum, each) => sum + each) > UNVOUCHED_CHARACTERS_MAX) vouch?.(file, fork);
  const members = readFiles(top("members"), parseJoinFile, (it) => it.name);
  checkStatements(statements, chainId, epoch, fork);
  const last =
    statements
      .map((each) => each.reaches)
      .sort(natural)
      .at(-1) ?? 0n;
  const mayBeLost = last > fork.height ? { first: fork.height + 1n, last } : null;
  if (!statesLoss(top("may_be_lost").value, mayBeLost))
    invalid("may_be_lost is not what follows from the statements");
  return { recovery: { epoch, fork, mayBeLost, signedBy }, chainId, file, statements, members };
}

function readFork(object: JsonField): Recovery["fork"] {
  const field = object.fields(["height", "header_hash", "root", "proof"]);
  const height = field("height").whole();
  field("header_hash").hexKey();
  return { height, root: field("root").hexKey(), proof: field("proof").base64() };
}

function readFiles<T>(
  list: JsonField,
  parse: (raw: Uint8Array) => T,
  nameOf: (file: T) => string,
): T[] {
  const files = list.items((it) =>
    parse(utf8(typeof it.value === "string" ? it.value : it.refuse("is no text"))),
  );
  return isAscending(files.map(nameOf), natural)
    ? files
    : list.refuse("are not ascending, each once");
}

/** Parses a surviving node's account of how far it got. */
function parseStatement(raw: Uint8Array) {
  const file = parseSignedFile(raw, "STATEMENT_INVALID");
  if (!file.lines.length) fail("STATEMENT_INVALID", "nobody has signed it");
  const field = JsonField.load("STATEMENT_INVALID", file.body, "the statement").fields(
    [
      "format",
      "chain_id",
      "epoch",
      "member",
      "node",
      "log_height",
      "committed_height",
      "signed",
      "certified",
    ],
    [],
    "",
  );
  if (field("format").whole() !== 1n) fail("STATEMENT_INVALID", "this version reads format 1");
  const [chainId, epoch] = [field("chain_id").hexKey(), field("epoch").whole()];
  const [member, node] = [field("member").name(), field("node").name()];
  field("log_height").whole();
  let reaches = field("committed_height").whole();
  const [signed, certified] = [readHead(field("signed")), readHead(field("certified"))];
  for (const head of [signed, certified]) if (head && head.size > reaches) reaches = head.size - 1n;
  return { file, chainId, epoch, member, node, reaches, certified };
}

function readHead(object: JsonField) {
  if (object.value === null) return null;
  const field = object.fields(["size", "root"]);
  return { size: field("size").whole(1n), root: field("root").hexKey() };
}

function checkStatements(
  statements: Statement[],
  chainId: Uint8Array,
  epoch: bigint,
  fork: Recovery["fork"],
): void {
  let newest: Statement["certified"] = null;
  for (const each of statements) {
    if (!equal(each.chainId, chainId) || each.epoch !== epoch - 1n) {
      invalid(
        `the statement of ${each.node} is of another chain or epoch: its epoch is ${each.epoch},` +
          ` and this recovery ends epoch ${epoch - 1n}`,
      );
    }
    if (each.certified && each.certified.size > (newest?.size ?? 0n)) newest = each.certified;
  }
  if (newest?.size !== fork.height + 1n || !equal(newest.root, fork.root)) {
    invalid("it does not continue from the newest certified head of its survivors");
  }
}

function statesLoss(stated: Json | undefined, lost: Recovery["mayBeLost"]): boolean {
  if (!lost) return stated === null;
  // The ledger compares as Python does, so it also accepts 1.0 and true for 1.
  const is = (it: Json | undefined, height: bigint) =>
    it === height ||
    ((it === true || (typeof it === "number" && Number.isInteger(it))) && BigInt(it) === height);
  return (
    stated instanceof Map &&
    stated.size === 2 &&
    is(stated.get("first"), lost.first) &&
    is(stated.get("last"), lost.last)
  );
}

/** Checks a recovery against the consortium at its fork, and returns that of the new epoch. */
export function judge(
  { recovery, file, statements, members: joining }: RecoveryFile,
  before: Consortium,
): Consortium {
  if (recovery.epoch !== before.epoch + 1n) {
    invalid(`it opens epoch ${recovery.epoch}, but the current epoch is ${before.epoch}`);
  }
  for (const each of statements) checkStatement(each, memberNamed(before, each.member));
  const brought = new Map(joining.map((each) => [each.name, [newNode(each, before)]]));
  const members = before.members.map((member) => ({
    ...member,
    nodes: brought.get(member.name) ?? [],
  }));
  checkDistinct(members, "MEMBER_CONFLICT");
  const { quorum } = witnessSet(before);
  if (brought.size < quorum)
    fail("RECOVERY_QUORUM", `${brought.size} members bring a node, ${quorum} must`);
  checkSigners(file, before);
  return { ...before, members, epoch: recovery.epoch, setNumber: before.setNumber + 1n };
}

function checkStatement(
  { file, member: name, node: id }: Statement,
  member: Member | undefined,
): void {
  const refuse = (detail: string) => fail("STATEMENT_INVALID", detail);
  const node =
    member?.nodes.find((each) => each.id === id) ?? refuse(`${name} had no node ${id} at the fork`);
  if (doubled(file.lines.map((line) => line.name)) !== undefined)
    refuse("somebody has signed it twice");
  for (const line of file.lines) {
    const key = line.name === "log_key" ? node.logKey : adminKey(member, line.name);
    const message = inDomain("sign-statement", file.body);
    checkLine(
      line,
      key ?? refuse(`${line.name} does not speak for ${id}`),
      message,
      "STATEMENT_INVALID",
    );
  }
}

function newNode({ name, admins, nodes: [node] }: Joining, before: Consortium): MemberNode {
  const known = memberNamed(before, name)?.admins;
  if (![...admins].every(([admin, key]) => equal(key, known?.get(admin) ?? new Uint8Array()))) {
    invalid(`the join file of ${name} does not match a member and its admins at the fork`);
  }
  for (const old of before.members.flatMap((member) => member.nodes)) {
    if (old.id === node.id) fail("NODE_ID_USED", node.id);
    for (const key of [node.witnessKey, node.logKey]) {
      if (equal(key, old.witnessKey) || equal(key, old.logKey)) fail("KEY_USED", toHex(key));
    }
    if (
      old.certificates.some((one) => node.certificates.some((other) => equal(one.der, other.der)))
    ) {
      invalid(`the certificate of ${node.id} already belongs to ${old.id}`);
    }
  }
  return node;
}

/** Checks that exactly a quorum of the members that could certify the fork signed, one admin each. */
export function checkSigners(file: SignedFile, before: Consortium): void {
  const { seats, quorum } = witnessSet(before);
  const witnesses = seats.filter((seat) => !seat.disqualified);
  const message = inDomain("sign-recovery", domainHash("recovery", file.body));
  const signed = new Set<string>();
  for (const line of file.lines) {
    const member = memberOf(line.name);
    const key = adminKey(memberNamed(before, member), line.name);
    if (!key || !witnesses.some((seat) => seat.member === member)) {
      fail(
        "RECOVERY_SIGNER",
        `${excerpt(line.name)} is no admin of a member that certified the fork`,
      );
    }
    if (signed.has(member)) fail("RECOVERY_SIGNER", `two admins of ${member} signed`);
    checkLine(line, key, message, "RECOVERY_INVALID");
    signed.add(member);
  }
  const { size } = signed;
  if (size < quorum) fail("RECOVERY_QUORUM", `signed by ${size} of the ${quorum} needed`);
  if (size > quorum) fail("RECOVERY_SEALED", `${size} members signed, exactly ${quorum} must`);
}

function memberNamed(consortium: Consortium, name: string): Member | undefined {
  return consortium.members.find((member) => member.name === name);
}

function adminKey(member: Member | undefined, identity: string): Uint8Array | undefined {
  const [owner, name] = partition(identity, "/");
  return member?.name === owner ? member.admins.get(name) : undefined;
}

/** Throws PROOF_TRUNCATED if a recovery cut off the block at a height of this certified head. */
export function checkNotTruncated(
  height: bigint,
  certificate: Certificate,
  recovery: Recovery,
): void {
  if (epochOf(certificate.checkpoint.origin) < recovery.epoch && height > recovery.fork.height) {
    throw truncated(
      height,
      recovery,
      certificate.cosignatures.map((each) => memberOf(each.name)),
    );
  }
}

/** Returns the error for a recovery that cut off a height, which these members had certified. */
export function truncated(
  height: bigint,
  { epoch, fork, signedBy }: Recovery,
  members: string[] = [],
): LedgerError {
  const both = signedBy.filter((name) => members.includes(memberOf(name)));
  return new LedgerError(
    "PROOF_TRUNCATED",
    `height ${height} was certified, and the recovery into epoch ${epoch} goes on from height ${fork.height};` +
      ` ${signedBy.join(", ")} signed that nothing newer was certified` +
      (both.length ? `, although the witnesses of ${both.join(", ")} had certified it` : ""),
  );
}

function invalid(detail: string): never {
  return fail("RECOVERY_INVALID", detail);
}
