/**
 * Ed25519, exactly as the ledger's libsodium checks it.
 *
 * Libraries disagree on points of small order, on encodings that are not canonical, and on the
 * cofactor. Neither mode of noble's `verify` is libsodium's, so the equation is written out here.
 */

import { ed25519 } from "@noble/curves/ed25519.js";
import { bytesToNumberLE } from "@noble/curves/utils.js";
import { sha512 } from "@noble/hashes/sha2.js";
import { concat, toLatin1 } from "./bytes.js";
import { fail } from "./errors.js";

export const PUBLIC_KEY_SIZE = 32;
export const SIGNATURE_SIZE = 64;

const { Point } = ed25519;

// A check takes milliseconds, and a trace repeats the same keys and signatures in 2,000 bundles.
const PASSED_MAX = 4_096;
const passed = new Set<string>();

/** Checks a signature, or throws BAD_SIGNATURE. */
export function verifySignature(
  publicKey: Uint8Array,
  message: Uint8Array,
  signature: Uint8Array,
): void {
  if (publicKey.length !== PUBLIC_KEY_SIZE || signature.length !== SIGNATURE_SIZE) {
    fail("BAD_SIGNATURE", "a key or a signature has a wrong length");
  }
  const encodedR = signature.subarray(0, 32);
  const challenge = sha512(concat(encodedR, publicKey, message));
  once(concat(publicKey, signature, challenge), () => {
    const [a, r] = [largePoint(publicKey), largePoint(encodedR)];
    const s = bytesToNumberLE(signature.subarray(32));
    if (!a || !r || s >= Point.Fn.ORDER) fail("BAD_SIGNATURE");
    const k = bytesToNumberLE(challenge) % Point.Fn.ORDER;
    if (!Point.BASE.multiplyUnsafe(s).equals(r.add(a.multiplyUnsafe(k)))) fail("BAD_SIGNATURE");
  });
}

/** Throws BAD_KEY unless the key is a canonical point of the main group, and not its zero. */
export function checkPublicKey(publicKey: Uint8Array): void {
  if (publicKey.length !== PUBLIC_KEY_SIZE)
    fail("BAD_KEY", `a public key has ${PUBLIC_KEY_SIZE} bytes`);
  once(publicKey, () => {
    if (!largePoint(publicKey)?.isTorsionFree())
      fail("BAD_KEY", "it is no point of the curve's main group");
  });
}

/** Runs a check unless it passed recently. `input` is all that it reads, so no verdict changes. */
function once(input: Uint8Array, check: () => void): void {
  const key = toLatin1(input);
  if (passed.has(key)) return;
  check();
  if (passed.size >= PASSED_MAX) passed.clear();
  passed.add(key);
}

/** Returns the point of a canonical encoding, unless it is of small order. */
function largePoint(raw: Uint8Array) {
  try {
    const point = Point.fromBytes(raw, false);
    return point.isSmallOrder() ? undefined : point;
  } catch {
    return undefined;
  }
}
