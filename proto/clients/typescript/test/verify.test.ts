import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { runInNewContext } from "node:vm";
import { buildSync } from "esbuild";
import { concat, fromHex, fromLatin1, toHex, toLatin1, utf8 } from "../src/core/bytes.js";
import { decode, encode } from "../src/core/canonical.js";
import {
  checkBareClaim,
  checkSamples,
  describeFailure,
  follow,
  LedgerError,
  MAX_BYTES,
  truncation,
  trustedHead,
  type VerifyOptions,
  verifyFile,
} from "../src/verify/index.js";
import { anything, bytes, list, map } from "../src/verify/shapes.js";
import { verifyRecovery } from "../src/verify/verify.js";
import { assertRefused, PROOFS, proofNamed, RECOVERY, TRUSTED_HEAD } from "./published.js";

const CHAIN_ID = fromHex(proofNamed("head from genesis").options.chainId);

function verified(name: string, options: VerifyOptions = {}) {
  const proof = proofNamed(name);
  return verifyFile(proof.raw, { ...proof.options, ...options });
}

/** Returns a file's first line, and the value after it. */
function takenApart(raw: Uint8Array) {
  const end = raw.indexOf(0x0a) + 1;
  return [raw.subarray(0, end), decode(raw.subarray(end))] as const;
}

test("every published proof is proven, and they have every kind of claim", () => {
  const kinds = new Set(PROOFS.map(({ name }) => verified(name).proven.claim.kind));
  assert.equal(
    [...kinds].sort().join(" "),
    "absent block head history parts property silence state transaction transactions twin",
  );
});

test("no published proof survives a flipped bit", () => {
  for (const { name, raw, options } of PROOFS) {
    for (let round = 0; round < 8; round++) {
      const bit =
        createHash("sha256").update(`${name} ${round}`).digest().readUInt32BE() % (8 * raw.length);
      const altered = raw.with(bit >> 3, (raw[bit >> 3] ?? 0) ^ (1 << (bit & 7)));
      assert.throws(() => verifyFile(altered, options), LedgerError, `${name}, bit ${bit}`);
    }
  }
});

test("nothing is proven without an anchor, and no error gives the file's chain id away", () => {
  const { raw } = proofNamed("twin from genesis");
  assertRefused(() => verifyFile(raw), "PROOF_NOT_ANCHORED", "no chain id was given");
  const other = "ab".repeat(32);
  assertRefused(
    () => verifyFile(raw, { chainId: other }),
    "PROOF_WRONG_CHAIN",
    `it is not of ${other}`,
  );
});

test("a check that is asked for under a wrong name or type is not silently left out", () => {
  for (const options of [
    { recovry: RECOVERY },
    { recovery: "" },
    { file: RECOVERY },
    { file: null },
    { chainId: "" },
  ]) {
    assertRefused(() => verified("twin from genesis", options as VerifyOptions), "BAD_REQUEST");
  }
});

test("a file that is too large is refused by its size", () => {
  const detail = `a bundle has at most ${MAX_BYTES} bytes`;
  assertRefused(
    () => verifyFile(new Uint8Array(MAX_BYTES + 9), { chainId: CHAIN_ID }),
    "PROOF_MALFORMED",
    detail,
  );
});

test("a flood of tiny values is refused before it fills the memory", () => {
  const flood = concat(
    utf8("twinledger-proof/v1\n"),
    fromHex("08ffffffff"),
    new Uint8Array(800_000),
  );
  assertRefused(() => verifyFile(flood), "PROOF_MALFORMED", "it has more values than any proof");
  const recovery = utf8(`[${"0,".repeat(100_000)}0]`);
  assertRefused(
    () => verified("twin from genesis", { recovery }),
    "PROOF_RECOVERY",
    "the file has more than 100000 values",
  );
});

test("an error that quotes a megabyte of dots is described in linear time", () => {
  // A recovery's statement may be signed under any name. Square time would take an hour.
  const name = `_${".".repeat(1_000_000)}a`;
  assert.ok(describeFailure(new LedgerError("PROOF_RECOVERY", name)).text.includes(name));
});

test("long join files are not read before a quorum is known to have signed their recovery", () => {
  const padded = (length: number) =>
    fromLatin1(toLatin1(RECOVERY).replace('"members": [', `$& "${"x".repeat(length)}",`));
  assert.throws(() => verifyRecovery(padded(9), CHAIN_ID), /the file is not JSON/);
  assert.throws(() => verifyRecovery(padded(20_000), CHAIN_ID), /signature of \S+ does not verify/);
});

test("a proof and a recovery that came by mail are read as they were written", () => {
  const mailed = (raw: Uint8Array) =>
    fromLatin1(`\xef\xbb\xbf${toLatin1(raw).replaceAll("\n", "\r\n")}\r\n`);
  const { raw, options } = proofNamed("twin after a recovery from genesis");
  assert.deepEqual(
    verifyFile(mailed(raw), { ...options, recovery: mailed(RECOVERY) }),
    verifyFile(raw, options),
  );
});

test("a recovery refuses the blocks that it cut off, and keeps the earlier ones", () => {
  assertRefused(() => verified("head from genesis", { recovery: RECOVERY }), "PROOF_TRUNCATED");
  assert.equal(verified("old twin from genesis", { recovery: RECOVERY }).kind, "bundle");
  const recovered = proofNamed("head after a recovery from genesis").raw;
  assert.equal(
    truncation(recovered, trustedHead(proofNamed("head from genesis").raw))?.code,
    "PROOF_TRUNCATED",
  );
  assert.equal(truncation(recovered, trustedHead(TRUSTED_HEAD)), null);
});

test("an opening gives the private value, and vouches for exactly one file", () => {
  const { claim } = verified("opened value").proven;
  assert.deepEqual(claim.kind === "property" && claim.opening, { kind: "value", value: 4200n });
  const file = { name: "manual.txt", bytes: utf8("Open the valve.") };
  const result = verified("opened file", { file });
  assert.equal(
    result.kind === "bundle" && toHex(bytes(result.checkedFile?.sha256)),
    createHash("sha256").update(file.bytes).digest("hex"),
  );
  assertRefused(
    () => verified("opened file", { file: { ...file, bytes: utf8("Shut the valve.") } }),
    "FILE_DIFFERS",
  );
  assertRefused(() => verified("opened value", { file }), "NO_FILE_PROVEN");
});

test("a trace lists its twins by depth, and none can be left out", () => {
  const result = verified("trace");
  assert.deepEqual(
    result.kind === "trace" && result.twins.map(({ twin, depth }) => [twin.id.slice(0, 5), depth]),
    [
      ["rule-", 0],
      ["pump-", 1],
    ],
  );
  const { raw, options } = proofNamed("trace");
  const [line, bundles] = takenApart(raw);
  assertRefused(
    () => verifyFile(concat(line, encode(list(bytes)(bundles).slice(0, 1))), options),
    "TRACE_INCOMPLETE",
  );
});

test("samples cannot be checked against a proof of something else", () => {
  assertRefused(
    () => checkSamples(verified("twin from genesis").proven.claim, []),
    "NO_HOURLY_TOTALS",
  );
});

test("a light client checks bare claims under its head, and never starts again at genesis", () => {
  const { raw } = proofNamed("head from genesis");
  const { trust, certificate } = follow(raw, CHAIN_ID, null);
  assert.deepEqual(certificate?.checkpoint, trust.head);
  const claim = encode(
    anything(map(takenApart(proofNamed("twin from genesis").raw)[1]).get("claim")),
  );
  assert.deepEqual(checkBareClaim(claim, trust).claim, verified("twin from genesis").proven.claim);
  assertRefused(() => checkBareClaim(claim, trustedHead(TRUSTED_HEAD)), "PROOF_INCLUSION");
  assertRefused(() => follow(raw, CHAIN_ID, trust), "HEAD_ROLLED_BACK");
});

test("the signing times of an unchanged head count only if their signatures verify", () => {
  const { raw } = proofNamed("head from genesis");
  const { trust, certificate } = follow(raw, CHAIN_ID, null);
  const [line, content] = takenApart(raw);
  const { size, root } = trust.head ?? assert.fail();
  const head = map(map(content).get("head")).set("consistency", new Uint8Array());
  map(content)
    .set("anchor", new Map(Object.entries({ size, root })))
    .set("changes", []);
  assert.deepEqual(follow(concat(line, encode(content)), CHAIN_ID, trust), { trust, certificate });
  // The ninth character of a line's base64 lies in its time.
  head.set(
    "certificate",
    fromLatin1(toLatin1(bytes(head.get("certificate"))).replace(/(\x94 \S+ .{8})A/, "$1B")),
  );
  assert.deepEqual(follow(concat(line, encode(content)), CHAIN_ID, trust), {
    trust,
    certificate: null,
  });
});

test("the verifier, bundled for a browser, proves every published file without Node.js", () => {
  const { outputFiles } = buildSync({
    entryPoints: [fileURLToPath(new URL("../../src/verify/index.ts", import.meta.url))],
    bundle: true,
    minify: true,
    platform: "browser",
    globalName: "verifier",
    write: false,
  });
  const script = `${outputFiles[0]?.text};
    JSON.stringify(JSON.parse(proofs).map(([file, chainId]) => {
      const raw = Uint8Array.from(atob(file), (each) => each.charCodeAt(0));
      return String(verifier.verifyFile(raw, { chainId }).proven.claim.header.height);
    }))`;
  const chosen = PROOFS.filter(({ options }) => !options.trustedHead);
  const proofs = JSON.stringify(
    chosen.map(({ raw, options }) => [btoa(toLatin1(raw)), options.chainId]),
  );
  // These four are all that it takes from a browser.
  const heights = runInNewContext(script, { TextEncoder, TextDecoder, atob, btoa, proofs });
  assert.deepEqual(
    JSON.parse(heights),
    chosen.map(({ name }) => String(verified(name).proven.claim.header.height)),
  );
});
