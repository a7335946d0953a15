/** The vectors and the proof files that docs/formats publishes for other implementations. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { type Code, LedgerError } from "../src/core/errors.js";

interface Files {
  chain_id: string;
  bundles: { name: string; file: string; anchor?: string }[];
}

/** Reads a JSON file of docs/formats. The tests run from build/test. */
export function readFormats<T>(name: string): T {
  return JSON.parse(
    readFileSync(new URL(`../../../../../docs/formats/${name}`, import.meta.url), "utf8"),
  );
}

const first = readFormats<
  Files & {
    trusted_head: string;
    recovery: { file: string };
    second_chain: Files & { trace: string };
  }
>("bundles.json");
const second = first.second_chain;
const bytes = (base64: string) => new Uint8Array(Buffer.from(base64, "base64"));

export const TRUSTED_HEAD = bytes(first.trusted_head);
export const RECOVERY = bytes(first.recovery.file);
export const PROOFS = [
  ...first.bundles.map((each) => ({ ...each, chainId: first.chain_id })),
  ...second.bundles.map((each) => ({ ...each, chainId: second.chain_id })),
  { name: "trace", file: second.trace, anchor: "chain_id", chainId: second.chain_id },
].map(({ name, file, anchor, chainId }) => ({
  name,
  raw: bytes(file),
  options: { chainId, trustedHead: anchor === "trusted_head" ? TRUSTED_HEAD : undefined },
}));

export function proofNamed(name: string) {
  return PROOFS.find((each) => each.name === name) ?? assert.fail(name);
}

/** Asserts that a call throws a LedgerError with this code, and perhaps this detail. */
export function assertRefused(call: () => unknown, code: Code, detail?: string): void {
  assert.throws(call, (error) => {
    assert.ok(error instanceof LedgerError, String(error));
    assert.deepEqual([error.code, error.detail], [code, detail ?? error.detail]);
    return true;
  });
}
