import assert from "node:assert/strict";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { checkProfile } from "../src/client/credentials.js";
import { toHex } from "../src/core/bytes.js";
import { loadIdentity, loadProfile } from "../src/index.js";

const SEED = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const PUBLIC = {
  purpose: "identity",
  name: "utility/admin",
  public_key: "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8",
};
const OPEN = JSON.stringify({ ...PUBLIC, private_key: SEED });
/** Written by the Python package, with the passphrase "sésame". */
const SEAL = {
  salt: "a6ccfc9e31deb6562dab3f9132b260ee",
  operations: 1,
  memory: 8192,
  sealed_key:
    "0fc8233ce4b45ee011f48250e091ab4fd11045b408bedb1a5319a1ce8d2f5324d35e1e5d" +
    "685e817cd214d87f7b436037536d29473d47b6d5780e9f1369322eb1a2ad0748d3ff7664",
};
const PROFILE = `chain_id = "${SEED}"
key = "gateway.key"
[[nodes]]
id = "utility-1"
client_address = "node.example:7101"
peer_address = "node.example:7201"
certificates = ["AQID"]
`;

const folder = mkdtempSync(join(tmpdir(), "credentials-"));
after(() => rmSync(folder, { recursive: true }));
let files = 0;

function saved(text: string, mode = 0o600): string {
  const path = join(folder, String(files++));
  writeFileSync(path, text);
  chmodSync(path, mode);
  return path;
}

test("a key file is read, also after an editor added a byte-order mark", async () => {
  const identity = await loadIdentity(saved(`\ufeff${OPEN}\r\n`));
  assert.deepEqual([identity.name, toHex(identity.publicKey)], [PUBLIC.name, PUBLIC.public_key]);
});

test("a key that others can read is refused, unless it is a mounted secret", async () => {
  for (const mode of [0o644, 0o640, 0o444]) {
    await assert.rejects(loadIdentity(saved(OPEN, mode)), { code: "KEY_EXPOSED" });
  }
  assert.equal((await loadIdentity(saved(OPEN, 0o440))).name, PUBLIC.name);
});

test("a sealed key opens only with its passphrase, and only at a bounded cost", async () => {
  const path = saved(JSON.stringify({ ...PUBLIC, ...SEAL }));
  assert.equal(toHex((await loadIdentity(path, "sésame")).publicKey), PUBLIC.public_key);
  await assert.rejects(loadIdentity(path, "sesame"), { code: "KEY_LOCKED" });
  const costly = saved(JSON.stringify({ ...PUBLIC, ...SEAL, memory: 2 ** 31 }));
  await assert.rejects(loadIdentity(costly, "sésame"), { code: "CONFIG_INVALID" });
});

test("the error for a wrong file never quotes a key", async () => {
  const wrong = [
    OPEN.replace('"00', "00"),
    OPEN.replace("03a1", "03a2"),
    OPEN.replace("identity", "log"),
  ];
  for (const read of [
    ...wrong.map((text) => () => loadIdentity(saved(text))),
    () => loadProfile(saved(OPEN)),
  ]) {
    const error = await read().catch((failure) => failure);
    assert.equal(error.code, "CONFIG_INVALID");
    assert.doesNotMatch(inspect(error), /0102030/);
  }
});

test("a profile may name a zone and trusted members", async () => {
  const { zone, trust } = await loadProfile(
    saved(`zone = "Europe/Berlin"\ntrust = ["maker"]\n${PROFILE}`),
  );
  assert.deepEqual([zone, trust], ["Europe/Berlin", ["maker"]]);
  for (const line of ["zone = 1", 'trust = "maker"', "trust = [1]"]) {
    await assert.rejects(loadProfile(saved(`${line}\n${PROFILE}`)), { code: "CONFIG_INVALID" });
  }
  const profile = { ...(await loadProfile(saved(PROFILE))), trust: "maker" as never };
  assert.throws(() => checkProfile(profile), { code: "CONFIG_INVALID" });
});

test("a profile's key is relative to it, and what it does not define is refused", async () => {
  const { key, nodes } = await loadProfile(saved(PROFILE));
  assert.equal(key, join(folder, "gateway.key"));
  assert.deepEqual(nodes, [
    { id: "utility-1", address: "node.example:7101", certificates: [Buffer.of(1, 2, 3)] },
  ]);
  for (const text of [
    `verify = false\n${PROFILE}`,
    `first_node = "x-1"\n${PROFILE}`,
    PROFILE.replace('"AQID"', ""),
  ]) {
    await assert.rejects(loadProfile(saved(text)), { code: "CONFIG_INVALID" });
  }
});
