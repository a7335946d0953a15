/** Reads who the members are: from the genesis file's body, and from the record in the state. */

import { equal, natural, toHex } from "../../core/bytes.js";
import { catching, fail } from "../../core/errors.js";
import { checkPublicKey } from "../../core/keys.js";
import { isAddress } from "../../core/names.js";
import { excerpt } from "../../core/untrusted.js";
import type { Consortium, Member, MemberNode } from "../ledger-types.js";
import {
  bool,
  bytes,
  fields,
  int,
  list,
  map,
  orElse,
  record,
  type Shape,
  stored,
  str,
} from "../shapes.js";
import { JsonField } from "./json.js";
import { LIMITS, MEMBERS_MAX, type Ranges, RULES } from "./limits.js";

const ADMINS_MAX = 20;
const CERTIFICATE_BYTES_MAX = 2_048;
const DAMAGED = "the state's consortium record is not well-formed";

/** Reads the body of a genesis file, or throws GENESIS_INVALID or GENESIS_DOUBLED. */
export function readGenesis(body: Uint8Array): Consortium {
  const refuse = (detail: string) => fail("GENESIS_INVALID", detail);
  const file = JsonField.load("GENESIS_INVALID", body, "the file");
  const top = file.fields(["format", "name", "time_us", "limits", "members"], ["rules"], "");
  const format = top("format").whole();
  if (format !== 1n && format !== 2n) {
    refuse(`format ${format} is unknown, this version reads 1 and 2`);
  }
  top("time_us").whole();
  const name = top("name").text(
    (it) => /^[ -~]{1,128}$/.test(it),
    "1 to 128 printable ASCII characters",
  );
  const limits = readNumbers(top("limits"), LIMITS);
  if (limits.max_transaction_bytes > limits.max_block_bytes) {
    refuse("limits.max_transaction_bytes does not fit max_block_bytes");
  }
  if (body.at(-1) !== 0x0a) refuse("what is signed does not end in a newline");
  const certificateQuorum = readNumbers(top("rules"), RULES).certificate_quorum;
  const listed = top("members").value;
  if (!Array.isArray(listed)) refuse("members is not a list");
  else if (listed.length > MEMBERS_MAX) refuse(`there are more than ${MEMBERS_MAX} members`);
  const members = top("members").items(readMember);
  checkDistinct(members, "GENESIS_DOUBLED");
  members.sort((one, other) => natural(one.name, other.name));
  return { name, members, epoch: 0n, setNumber: 0n, limits, certificateQuorum };
}

function readNumbers<K extends string>(object: JsonField, ranges: Ranges<K>): Record<K, bigint> {
  const keys = Object.keys(ranges) as K[];
  const numbers = Object.fromEntries(keys.map((key) => [key, BigInt(ranges[key][0])])) as Record<
    K,
    bigint
  >;
  if (object.value === undefined) return numbers;
  const field = object.fields([], keys);
  for (const key of (object.value as Map<K, unknown>).keys()) {
    numbers[key] = field(key).whole(BigInt(ranges[key][1]), BigInt(ranges[key][2]));
  }
  return numbers;
}

/** Reads a member with its one node, as genesis and join files describe it. */
export function readMember(object: JsonField): Member & { readonly nodes: readonly [MemberNode] } {
  const field = object.fields(["name", "admins", "node"]);
  const admins = field("admins").items(readAdmin);
  if (admins.length > ADMINS_MAX) object.refuse(`has more than ${ADMINS_MAX} admins`);
  const twice = doubled(admins.map(([name]) => name));
  if (twice !== undefined)
    object.fail(`the admin of ${object.where} ${excerpt(twice)} appears twice`);
  const [name, node] = [field("name").name(), readNode(field("node"))];
  if (/^(.*)-[^-]+$/.exec(node.id)?.[1] !== name) {
    object.fail(`${object.where}.node.id is not ${name}-SUFFIX, the suffix without '-'`);
  }
  return {
    name,
    admins: new Map(admins.sort(([one], [other]) => natural(one, other))),
    nodes: [node],
  };
}

function readAdmin(object: JsonField): [string, Uint8Array] {
  const field = object.fields(["name", "public_key"]);
  const key = field("public_key").hexKey();
  checkKey(key, field("public_key"));
  return [field("name").name(), key];
}

function readNode(object: JsonField): MemberNode {
  const field = object.fields([
    "id",
    "peer_address",
    "client_address",
    "witness_key",
    "log_key",
    "certificate",
    "valid_until_us",
  ]);
  const certificate = {
    der: field("certificate").base64(),
    validUntilUs: field("valid_until_us").whole(),
  };
  const node = {
    id: field("id").name(),
    peerAddress: field("peer_address").text(isAddress, "host:port"),
    clientAddress: field("client_address").text(isAddress, "host:port"),
    witnessKey: field("witness_key").hexKey(),
    logKey: field("log_key").hexKey(),
  };
  if (!certificate.der.length || certificate.der.length > CERTIFICATE_BYTES_MAX) {
    object.fail(`${object.where}: it has 1 to ${CERTIFICATE_BYTES_MAX} bytes`);
  }
  checkKey(node.witnessKey, object);
  checkKey(node.logKey, object);
  if (equal(node.witnessKey, node.logKey))
    object.fail(`${object.where}: node ${node.id} has one key for two purposes`);
  return { ...node, certificates: [certificate], voter: true, cosigns: true, disqualified: false };
}

function checkKey(key: Uint8Array, field: JsonField): void {
  catching(
    () => checkPublicKey(key),
    (error) => field.fail(`${field.where}: ${error.detail}`),
  );
}

/** Throws unless each member has a name of its own, and each key one owner and one purpose. */
export function checkDistinct(
  members: readonly Member[],
  code: "GENESIS_DOUBLED" | "MEMBER_CONFLICT",
): void {
  const name = doubled(members.map((member) => member.name));
  if (name !== undefined) fail(code, `the member ${excerpt(name)} appears twice`);
  const admins = members.flatMap((member) => [...member.admins.values()]);
  const signing = members
    .flatMap((member) => member.nodes)
    .flatMap((node) => [node.witnessKey, node.logKey]);
  const key = doubled([...admins, ...signing].map(toHex));
  if (key !== undefined) fail(code, `the key ${key} appears twice`);
}

/** Returns the first text that occurs a second time. */
export function doubled(texts: readonly string[]): string | undefined {
  const seen = new Set<string>();
  return texts.find((text) => seen.size === seen.add(text).size);
}

/** Reads the state's record of the consortium, or throws DATA_DAMAGED. */
export function decodeConsortium(raw: Uint8Array): Consortium {
  const { name, members, epoch, setNumber, limits, rules } = stored(raw, consortiumRecord, DAMAGED);
  return { name, members, epoch, setNumber, limits, certificateQuorum: rules.certificate_quorum };
}

function numbers<K extends string>(ranges: Ranges<K>): Shape<Record<K, bigint>> {
  const shapes = Object.fromEntries(Object.keys(ranges).map((key) => [key, int]));
  return record("table", shapes) as Shape<Record<K, bigint>>;
}

const nodeRecord = record(
  "node",
  {
    peerAddress: str,
    clientAddress: str,
    voter: bool,
    witnessKey: bytes,
    logKey: bytes,
    certificates: list(fields({ der: bytes, validUntilUs: int })),
    disqualified: bool,
    previous: orElse<{ disqualified: boolean; witnessKey: Uint8Array } | null>(
      fields({ disqualified: bool, witnessKey: bytes }),
      () => null,
    ),
  },
  "previous",
);

const memberRecord = record("member", {
  admins: (it) => new Map([...map(it)].map(([name, key]) => [name, bytes(key)])),
  nodes: (it) =>
    [...map(it)].map(([id, value]) => {
      const { previous, ...node } = nodeRecord(value);
      const former = previous && !previous.disqualified && { previousKey: previous.witnessKey };
      // A node that replaced another holds its member's seat before it votes.
      return { id, ...node, ...former, cosigns: node.voter || previous !== null };
    }),
});

/** Checks the entries of a table that the record may lack, and that no verifier needs. */
function unread(entry: Shape<unknown>): Shape<unknown> {
  return orElse<unknown>(
    (it) => [...map(it).values()].map(entry),
    () => null,
  );
}

const consortiumRecord = record(
  "consortium",
  {
    name: str,
    members: (it) =>
      [...map(it)].map(([name, raw]) => ({ name, ...stored(bytes(raw), memberRecord, DAMAGED) })),
    limits: numbers(LIMITS),
    epoch: int,
    setNumber: int,
    rules: numbers(RULES),
    leaving: unread(record("leaver", { member: str, node: nodeRecord })),
    namespaces: unread(str),
  },
  "leaving",
  "namespaces",
);
