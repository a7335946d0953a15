/** Profiles, which name the trusted nodes, and identities, which sign: docs/formats. */

import { createPrivateKey, createPublicKey, sign } from "node:crypto";
import type { Stats } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { parse } from "smol-toml";
import { fail, LedgerError } from "../core/errors.js";
import { IDENTITY } from "../core/names.js";
import { NotSigned } from "./failures.js";

/** Who signs. For a key in hardware or a service, write an object with these three members. */
export interface Identity {
  /** The full name, member/name. */
  readonly name: string;
  /** The Ed25519 public key, 32 bytes. */
  readonly publicKey: Uint8Array;
  /** Returns the Ed25519 signature of a message, 64 bytes. */
  sign(message: Uint8Array): Uint8Array | Promise<Uint8Array>;
}

export interface TrustedNode {
  readonly id: string;
  /** Its address for clients, host:port. */
  readonly address: string;
  /** The certificates (DER) that it may present, the newest last. */
  readonly certificates: readonly Uint8Array[];
}

/** The chain and the nodes that a client trusts. */
export interface Profile {
  readonly chainId: Uint8Array;
  readonly nodes: readonly TrustedNode[];
  /** The height at which the ledger had these nodes. */
  readonly height: number;
  /** Whether connections are plaintext, as in a devnet made with `--insecure`. */
  readonly insecure: boolean;
  /** The path of the key file that signs by default. */
  readonly key?: string;
  /** The id of the node to ask first. */
  readonly firstNode?: string;
  /** The other members whose nodes may see any value. */
  readonly trust?: readonly string[];
  /** The zone of times that state none. This client takes no such time. */
  readonly zone?: string;
}

type Table = Record<string, unknown>;

const FILE_BYTES_MAX = 1 << 20;
/** Stands before the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410). */
const PKCS8 = Buffer.from("302e020100300506032b657004220420", "hex");
const NONCE_BYTES = 24;
const BAD_TRUST = 'trust must be a list of members, such as ["maker"]';

/** Reads a profile file, or throws CONFIG_INVALID. */
export function loadProfile(path: string): Promise<Profile> {
  return naming(`profile ${path}`, async () => {
    const table: Table = parse((await readText(path)).text);
    only(table, "chain_id", "first_node", "height", "insecure", "key", "nodes", "trust", "zone");
    const { height = 0, insecure = false, key, nodes, first_node: firstNode } = table;
    const { trust = [], zone } = table;
    check(typeof insecure === "boolean", "insecure must be true or false");
    check(isWithin(height, 0, Number.MAX_SAFE_INTEGER), "height must be a whole number");
    check(key === undefined || typeof key === "string", "key must be the name of a file");
    check(isListOfMembers(trust), BAD_TRUST);
    check(zone === undefined || typeof zone === "string", "zone must be the name of a time zone");
    check(Array.isArray(nodes) && nodes.length > 0, "nodes must be a list of at least one");
    const trusted = nodes.map((node) => trustedNode(node, insecure));
    const first = trusted.find((node) => node.id === firstNode);
    check(!firstNode || first, "first_node is not the id of one of the nodes");
    return {
      chainId: hexField(table, "chain_id", 32),
      nodes: trusted,
      height,
      insecure,
      key: key ? resolve(dirname(path), key) : undefined,
      firstNode: first?.id,
      trust,
      zone,
    };
  });
}

/** Returns a profile that a caller passed, after checking its form. */
export function checkProfile(profile: Profile): Profile {
  if (!profile?.nodes?.length || !(profile.chainId instanceof Uint8Array)) {
    fail("BAD_REQUEST", "pass profile: the path of a profile, or what await loadProfile returns");
  }
  if (!isListOfMembers(profile.trust ?? [])) fail("CONFIG_INVALID", BAD_TRUST);
  const bare = profile.nodes.find((node) => !profile.insecure && !node.certificates?.length);
  return bare ? fail("CONFIG_INVALID", `the profile has no certificate of ${bare.id}`) : profile;
}

/** A text would not do: it includes the name of every member that is a part of it. */
function isListOfMembers(trust: unknown): trust is string[] {
  return Array.isArray(trust) && trust.every((member) => typeof member === "string");
}

function trustedNode(table: Table, insecure: boolean): TrustedNode {
  only(table, "id", "client_address", "peer_address", "certificates");
  const { id, client_address: address, peer_address: peer, certificates = [] } = table;
  check(
    typeof id === "string" && typeof address === "string" && id && address && peer,
    "each node needs id, client_address and peer_address",
  );
  const port = Number(/^(?:[\w.-]+|\[[\w:.%]+\]):(\d+)$/.exec(address)?.[1]);
  check(isWithin(port, 1, 65_535), `the client_address of ${id} must be host:port`);
  check(
    Array.isArray(certificates) && (insecure || certificates.length > 0),
    `the certificates of ${id} must be a list of at least one`,
  );
  const decoded = certificates.map((text) => {
    const der = Buffer.from(String(text), "base64");
    check(der.toString("base64") === text, `the certificates of ${id} must be base64`);
    return der;
  });
  return { id, address, certificates: decoded };
}

/**
 * Reads a key file. The passphrase of a sealed one defaults to TWINLEDGER_PASSPHRASE, or to the
 * content of the file TWINLEDGER_PASSPHRASE_FILE.
 *
 * @throws KEY_EXPOSED if other users can read the file, KEY_LOCKED, or CONFIG_INVALID.
 */
export function loadIdentity(path: string, passphrase?: string): Promise<Identity> {
  return naming(`key file ${path}`, async () => {
    const { text, stats } = await readText(path);
    const table = parseJson(text);
    check(
      !table?.location,
      "its key is in ssh-agent or a token; pass an Identity that signs there",
    );
    checkSecret(path, stats);
    check(table, "it is not a JSON object");
    const isSealed = "sealed_key" in table;
    const secret = isSealed ? ["salt", "operations", "memory", "sealed_key"] : ["private_key"];
    only(table, "purpose", "name", "public_key", ...secret);
    check(table.purpose === "identity", "it is not the key of an identity");
    check(
      typeof table.name === "string" && IDENTITY.test(table.name),
      "its name is not member/name",
    );
    const seed = isSealed
      ? await unseal(table, path, passphrase ?? (await passphraseOfEnvironment(path)))
      : hexField(table, "private_key", 32);
    const identity = identityOf(table.name, seed);
    check(
      hexField(table, "public_key", 32).equals(identity.publicKey),
      "its public key is not that of its private key",
    );
    return identity;
  });
}

/** Returns the identity that has this private key: the 32 bytes of an Ed25519 seed. */
export function identityOf(name: string, seed: Uint8Array): Identity {
  if (!(seed instanceof Uint8Array) || seed.length !== 32) {
    throw new LedgerError("KEY_UNSUITABLE", "an Ed25519 seed has 32 bytes");
  }
  const key = createPrivateKey({ key: Buffer.concat([PKCS8, seed]), format: "der", type: "pkcs8" });
  const publicKey = createPublicKey(key).export({ format: "der", type: "spki" }).subarray(-32);
  return { name, publicKey, sign: (message) => sign(null, message, key) };
}

/** Returns an identity that a caller passed, after checking its form. */
export function checkIdentity(identity: Identity): Identity {
  const { name, publicKey } = identity ?? {};
  const hasKey = publicKey instanceof Uint8Array && publicKey.length === 32;
  if (IDENTITY.test(name) && hasKey && typeof identity.sign === "function") return identity;
  const detail = "an identity has a name (member/name), a publicKey of 32 bytes and a method sign";
  throw new LedgerError("BAD_REQUEST", `${detail}; await loadIdentity(FILE) returns one`);
}

/** Signs a message. What a signer throws is only the `cause`, because it may contain a PIN. */
export async function signAs(identity: Identity, message: Uint8Array): Promise<Uint8Array> {
  let signature: Uint8Array;
  try {
    signature = await identity.sign(message);
  } catch (cause) {
    const failure = new NotSigned("KEY_UNAVAILABLE", `the signer of ${identity.name} failed`);
    throw Object.assign(failure, { cause });
  }
  if (signature instanceof Uint8Array && signature.length === 64) return signature;
  throw new NotSigned("KEY_UNSUITABLE", "sign must return a Uint8Array of 64 bytes");
}

export function signerTimedOut(): NotSigned {
  return new NotSigned("KEY_UNAVAILABLE", "the signer did not answer in time");
}

async function unseal(table: Table, path: string, passphrase: string): Promise<Uint8Array> {
  const { operations, memory } = table;
  // A file that somebody else wrote must not make us spend all time or memory.
  check(
    isWithin(operations, 1, 16) && isWithin(memory, 8192, 1 << 30),
    "its seal's cost parameters are outside the supported range",
  );
  const sealed = hexField(table, "sealed_key", NONCE_BYTES + 16 + 32);
  const { argon2idAsync } = await import("@noble/hashes/argon2.js");
  const { secretbox } = await import("@noble/ciphers/salsa.js");
  const cost = { t: operations, m: memory >> 10, p: 1, dkLen: 32, maxmem: 2 ** 31 };
  const key = await argon2idAsync(passphrase, hexField(table, "salt", 16), cost);
  try {
    return secretbox(key, sealed.subarray(0, NONCE_BYTES)).open(sealed.subarray(NONCE_BYTES));
  } catch {
    throw new LedgerError("KEY_LOCKED", `${path}: wrong passphrase`);
  }
}

async function passphraseOfEnvironment(path: string): Promise<string> {
  const { TWINLEDGER_PASSPHRASE: passphrase, TWINLEDGER_PASSPHRASE_FILE: file } = process.env;
  if (passphrase) return passphrase;
  if (!file) throw new LedgerError("KEY_LOCKED", path);
  const { text, stats } = await readText(file);
  checkSecret(file, stats);
  return text.replace(/(\r?\n\s*)$/, "");
}

function checkSecret(path: string, { mode, uid, gid }: Stats): void {
  if (!process.geteuid || !(mode & 0o077)) return; // Windows has no such modes
  // Kubernetes mounts a Secret read-only, and shared with a group of the process.
  const isReadOnly = !(mode & (0o037 | (uid === process.geteuid() ? 0o200 : 0)));
  if (isReadOnly && process.getgroups?.().includes(gid)) return;
  const octal = (mode & 0o7777).toString(8).padStart(4, "0");
  throw new LedgerError("KEY_EXPOSED", `the mode of ${path} is ${octal}`);
}

/** Reads a file and its permissions at once, and undoes an editor's byte-order mark. */
async function readText(path: string): Promise<{ text: string; stats: Stats }> {
  const file = await open(path);
  try {
    const stats = await file.stat();
    const chunks = await file.createReadStream({ end: FILE_BYTES_MAX }).toArray();
    const raw = Buffer.concat(chunks);
    check(raw.length <= FILE_BYTES_MAX, "it is too large");
    const encoding = raw[0] === 0xff && raw[1] === 0xfe ? "utf-16le" : "utf-8";
    return { text: new TextDecoder(encoding, { fatal: true }).decode(raw), stats };
  } finally {
    await file.close();
  }
}

/** The parser's own error would quote the file, and so the key. */
function parseJson(text: string): Table | undefined {
  try {
    const content = JSON.parse(text);
    return typeof content === "object" && content !== null ? content : undefined;
  } catch {
    return undefined;
  }
}

async function naming<T>(file: string, read: () => Promise<T>): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof LedgerError || !(error instanceof Error)) throw error;
    // Only the first line: the TOML parser goes on to quote the file, which may be a key.
    throw new LedgerError("CONFIG_INVALID", `${file}: ${error.message.split("\n")[0]}`);
  }
}

function check(condition: unknown, fault: string): asserts condition {
  if (!condition) throw new Error(fault);
}

function only(table: Table, ...keys: string[]): void {
  const unknown = Object.keys(table).find((key) => !keys.includes(key));
  check(unknown === undefined, `unknown key ${JSON.stringify(unknown)}`);
}

function isWithin(value: unknown, least: number, greatest: number): value is number {
  return Number.isInteger(value) && Number(value) >= least && Number(value) <= greatest;
}

function hexField(table: Table, key: string, bytes: number): Buffer {
  const text = table[key];
  const isHex = typeof text === "string" && /^[0-9a-f]*$/i.test(text) && text.length === 2 * bytes;
  check(isHex, `${key} must be ${2 * bytes} hex digits`);
  return Buffer.from(String(text), "hex");
}
