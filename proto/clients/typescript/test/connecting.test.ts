import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { Nodes } from "../src/client/nodes.js";
import { connect, identityOf } from "../src/index.js";
import type { Member } from "../src/verify/ledger-types.js";

test("a connection that a node never answers is closed with the client", {
  timeout: 60_000,
}, async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const nodes = [{ id: "a-1", address, certificates: [] }];
  const profile = { chainId: new Uint8Array(32), nodes, height: 0, insecure: true };
  const abort = new AbortController();
  const identity = identityOf("a/admin", new Uint8Array(32));
  const connecting = connect({ profile, identity, signal: abort.signal });
  const [socket] = await once(server, "connection");
  t.after(() => socket.destroy());
  server.close();
  const closed = new Promise((resolve) =>
    socket.on("error", resolve).on("close", resolve).resume(),
  );
  abort.abort();
  await assert.rejects(connecting, { name: "AbortError" });
  await closed;
});

test("a profile without a node's certificate is refused", async () => {
  const nodes = [{ id: "a-1", address: "", certificates: [] }];
  const profile = { chainId: new Uint8Array(32), nodes, height: 0, insecure: false };
  const identity = identityOf("a/admin", new Uint8Array(32));
  await assert.rejects(connect({ profile, identity }), { code: "CONFIG_INVALID", detail: /a-1/ });
});

test("a profile's own address is kept, and the ledger's follows a node that moves", () => {
  const nodes = [
    { id: "a-1", address: "127.0.0.1:1", certificates: [new Uint8Array([1])] },
    { id: "b-1", address: "127.0.0.1:3", certificates: [new Uint8Array([1])] },
  ];
  const profile = { chainId: new Uint8Array(32), nodes, height: 0, insecure: false };
  const known = new Nodes(profile, identityOf("a/admin", new Uint8Array(32)), [], true);
  const portsAfter = (height: number, ports: Record<string, number>) => {
    const members = Object.entries(ports).map(([id, port]) => {
      const certificates = [{ der: new Uint8Array([height]) }];
      return { nodes: [{ id, clientAddress: `127.0.0.1:${port}`, certificates }] };
    });
    known.adopt(height, members as unknown as Member[]);
    return known.all.map((node) => Number(node.address.split(":")[1]));
  };
  assert.deepEqual(portsAfter(1, { "a-1": 2, "b-1": 3 }), [1, 3]);
  assert.deepEqual(portsAfter(2, { "a-1": 4, "b-1": 5, "c-1": 6 }), [1, 5, 6]);
});
