/**
 * Certificates: a head with the cosignatures (c2sp.org/tlog-cosignature) of a quorum of witnesses.
 *
 * A key that replaced another may sign for verifiers who know only the older key. Its line then
 * carries the endorsements, signed by the member's admins, that lead from the older key to it.
 */

import {
  concat,
  dataView,
  equal,
  isAscending,
  isBytes,
  natural,
  toHex,
  utf8,
} from "../../core/bytes.js";
import { type CanonicalValue, decode, INT_MAX } from "../../core/canonical.js";
import { attempt, catching, fail } from "../../core/errors.js";
import { inDomain } from "../../core/hashes.js";
import { PUBLIC_KEY_SIZE, SIGNATURE_SIZE, verifySignature } from "../../core/keys.js";
import { memberOf } from "../../core/names.js";
import type { Certificate, Checkpoint, Consortium, Witness, WitnessSet } from "../ledger-types.js";
import { decodeCheckpoint, encodeCheckpoint, keyId, type NoteLine, parseNote } from "./notes.js";

const ENDORSEMENTS_MAX = 24;
const SIGNED_SIZE = 8 + SIGNATURE_SIZE;
// The signature types of a line: a plain cosignature, and an algorithm that is known by its name.
const COSIGNATURE = 0x04;
const NAMED = 0xff;

interface Endorsement {
  readonly name: string;
  /** The witness key that it replaces; for an admin's key, the signer's. */
  readonly previousKey: Uint8Array;
  readonly publicKey: Uint8Array;
  readonly signature: Uint8Array;
  readonly signerKey: Uint8Array;
}

interface Cosignature {
  readonly name: string;
  readonly seat: Witness;
  readonly timestampS: bigint;
  readonly signature: Uint8Array;
  readonly endorsements: readonly Endorsement[];
}

/** Returns a consortium's witnesses, or throws CERTIFICATE_INVALID if they form no valid set. */
export function witnessSet(consortium: Consortium): WitnessSet {
  const seats = consortium.members.flatMap((member) =>
    member.nodes
      .filter((node) => node.cosigns)
      .map((node) => ({
        member: member.name,
        name: `${member.name}/${node.id}`,
        publicKey: node.witnessKey,
        disqualified: node.disqualified,
        adminKeys: [...member.admins.values()],
      })),
  );
  // A cosignature does not commit to its witness's name, so one key must not hold two seats.
  if (
    !isDistinct(seats.map((seat) => seat.member)) ||
    !isDistinct(seats.map((seat) => toHex(seat.publicKey)))
  ) {
    invalid("two witnesses share a name or a key");
  }
  if (!seats.length) invalid("nobody would have to sign");
  const liars = Math.floor((seats.length - 1) / 3);
  const chosen = Math.min(Number(consortium.certificateQuorum), seats.length - 1);
  return { seats, quorum: Math.max(Math.floor((seats.length + liars) / 2) + 1, chosen) };
}

/** Checks that a quorum signed a head of this log, or throws CERTIFICATE_INVALID or QUORUM_MISSING. */
export function checkCertificate(
  raw: Uint8Array,
  witnesses: WitnessSet,
  origin: string,
): Certificate {
  const certificate = catching(
    () => {
      const { text, lines } = parseNote(raw);
      const head = readHead(text, lines, origin);
      return certified(
        head,
        lines.map((line) => verified(readLine(line, witnesses), head)),
      );
    },
    (error) => invalid(error.detail),
  );
  return withQuorum(certificate, witnesses);
}

/**
 * Checks a certificate that was made for earlier witnesses, for a verifier that knows these.
 * Returns undefined unless a quorum of them signed. The lines of other members are left out.
 */
export function certifiedByLater(
  raw: Uint8Array,
  witnesses: WitnessSet,
  origin: string,
): Certificate | undefined {
  return attempt(() => {
    const note = parseNote(raw);
    const lines = note.lines.filter((line) => seatOf(witnesses, line.name));
    const head = readHead(note.text, lines, origin);
    const cosignatures = lines.map((line) => {
      const each = readLine(line, witnesses);
      return verified({ ...each, endorsements: laterPart(each.endorsements, each.seat) }, head);
    });
    return withQuorum(certified(head, cosignatures), witnesses);
  });
}

function readHead(text: string, lines: readonly NoteLine[], origin: string): Checkpoint {
  const head = decodeCheckpoint(text);
  if (head.origin !== origin) invalid("they are for another ledger");
  if (
    !isAscending(
      lines.map((line) => line.name),
      natural,
    )
  )
    invalid("its lines are not in the order of names");
  return head;
}

function seatOf(witnesses: WitnessSet, name: string): Witness | undefined {
  return witnesses.seats.find((seat) => seat.member === memberOf(name));
}

function readLine(line: NoteLine, witnesses: WitnessSet): Cosignature {
  const { name, signature: raw } = line;
  const seat = seatOf(witnesses, name) ?? invalid(`${name} was not entitled to sign it`);
  const endorsements = raw.length > SIGNED_SIZE ? decodeChain(raw.subarray(SIGNED_SIZE)) : [];
  const last = endorsements.at(-1);
  if (last && last.name !== name) invalid(`the line of ${name} endorses a different witness`);
  const expected = last
    ? keyId(name, NAMED, inDomain("endorsed-cosignature", last.publicKey))
    : keyId(name, COSIGNATURE, seat.publicKey);
  if (!equal(line.keyId, expected)) invalid(`the line of ${name} names another key`);
  if (raw.length < SIGNED_SIZE) invalid(`the line of ${name} has a wrong length`);
  const timestampS = dataView(raw).getBigUint64(0);
  return { name, seat, timestampS, signature: raw.subarray(8, SIGNED_SIZE), endorsements };
}

function verified(cosignature: Cosignature, head: Checkpoint): Cosignature {
  const { name, seat, timestampS, signature, endorsements } = cosignature;
  const key = signingKey(cosignature);
  if (endorsements.length) {
    if (!equal(followChain(endorsements, seat, head.origin), key))
      invalid(`${name} shows no key that may sign`);
  } else if (seat.disqualified || seat.name !== name) {
    invalid(`${name} was not entitled to sign it`);
  }
  const wrong = () => invalid(`the signature of ${name} is wrong`);
  if (timestampS > INT_MAX) wrong();
  const message = utf8(`cosignature/v1\ntime ${timestampS}\n${encodeCheckpoint(head)}`);
  catching(() => verifySignature(key, message, signature), wrong);
  return cosignature;
}

function signingKey({ endorsements, seat }: Cosignature): Uint8Array {
  return (endorsements.at(-1) ?? seat).publicKey;
}

function certified(checkpoint: Checkpoint, cosignatures: readonly Cosignature[]): Certificate {
  const keys = cosignatures.map((each) => toHex(signingKey(each)));
  if (!isDistinct(cosignatures.map((each) => each.seat.member)) || !isDistinct(keys)) {
    invalid("two of its lines speak for one member");
  }
  return {
    checkpoint,
    cosignatures: cosignatures.map(({ name, timestampS }) => ({ name, timestampS })),
  };
}

function withQuorum(certificate: Certificate, { seats, quorum }: WitnessSet): Certificate {
  const [signed, total] = [
    certificate.cosignatures.length,
    seats.filter((seat) => !seat.disqualified).length,
  ];
  return signed < quorum
    ? fail("QUORUM_MISSING", `${signed} of ${total} signed, ${quorum} must`)
    : certificate;
}

function decodeChain(raw: Uint8Array): Endorsement[] {
  const items = catching(
    () => decode(raw),
    (error) => invalid(`its endorsements: ${error.detail}`),
  );
  if (!Array.isArray(items) || items.length < 1 || items.length > ENDORSEMENTS_MAX) {
    invalid(`a line has 1 to ${ENDORSEMENTS_MAX} endorsements`);
  }
  return items.map(readEndorsement);
}

function readEndorsement(item: CanonicalValue): Endorsement {
  const isKey = (it: unknown): it is Uint8Array => isBytes(it) && it.length === PUBLIC_KEY_SIZE;
  const [name, previousKey, publicKey, signature, signerKey] =
    Array.isArray(item) && item.length === 5 ? item : [];
  const isName = typeof name === "string" && !/\P{ASCII}/u.test(name);
  if (isName && isKey(previousKey) && isKey(publicKey) && isBytes(signature) && isKey(signerKey)) {
    return { name, previousKey, publicKey, signature, signerKey };
  }
  return invalid("an endorsement has a field with an invalid value");
}

/** Verifies endorsements, oldest first, and returns the witness key that they lead to. */
function followChain(chain: readonly Endorsement[], seat: Witness, origin: string): Uint8Array {
  const trusted = new Set(seat.adminKeys.map(toHex));
  let witnessKey = seat.publicKey;
  for (const { name, previousKey, publicKey, signature, signerKey } of chain) {
    const replacesWitness = equal(previousKey, witnessKey);
    if (!trusted.has(toHex(signerKey)) || !(replacesWitness || equal(previousKey, signerKey))) {
      invalid(`no known signer endorsed the key of ${name}`);
    }
    const content = concat(previousKey, publicKey, utf8(`${origin}\n${name}\n`));
    verifySignature(signerKey, inDomain("sign-endorsement", content), signature);
    if (replacesWitness) witnessKey = publicKey;
    else trusted.add(toHex(publicKey));
  }
  return witnessKey;
}

/** Returns the part of a chain that a verifier needs who already knows later keys of the member. */
function laterPart(chain: readonly Endorsement[], seat: Witness): Endorsement[] {
  // An admin's endorsement is looked up by the key that it admits, a witness's by the replaced key.
  const byKey = new Map(
    chain.map((it) => [
      toHex(equal(it.previousKey, it.signerKey) ? it.publicKey : it.previousKey),
      it,
    ]),
  );
  const trusted = new Set(seat.adminKeys.map(toHex));
  const part: Endorsement[] = [];
  for (let next = byKey.get(toHex(seat.publicKey)); next; next = byKey.get(toHex(next.publicKey))) {
    const steps = [next];
    for (let signer = toHex(next.signerKey); !trusted.has(signer);) {
      const admission = byKey.get(signer);
      if (!admission || steps.length >= ENDORSEMENTS_MAX) return part;
      steps.unshift(admission);
      signer = toHex(admission.signerKey);
    }
    if (part.length + steps.length > ENDORSEMENTS_MAX) return part;
    part.push(...steps);
    for (const admission of steps.slice(0, -1)) trusted.add(toHex(admission.publicKey));
  }
  return part;
}

function isDistinct(texts: readonly string[]): boolean {
  return new Set(texts).size === texts.length;
}

function invalid(detail: string): never {
  return fail("CERTIFICATE_INVALID", detail);
}
