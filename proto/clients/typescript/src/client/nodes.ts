/** The nodes that a client trusts: a pinned connection to each, and the order of trying them. */

import { X509Certificate } from "node:crypto";
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { fail, LedgerError } from "../core/errors.js";
import { inDomain } from "../core/hashes.js";
import { ReadTokenBodySchema, ReadTokenSchema } from "../v1/read_token_pb.js";
import type { Member } from "../verify/ledger-types.js";
import {
  type Identity,
  type Profile,
  signAs,
  signerTimedOut,
  type TrustedNode,
} from "./credentials.js";
import { fromRpc, NotReached } from "./failures.js";
import { Cancellation, type Limit, type Signal } from "./limit.js";

type Method<In extends DescMessage, Out extends DescMessage> = DescMethod & {
  input: In;
  output: Out;
};

/** Who calls, and on which chain. */
export interface Caller {
  readonly identity: Identity;
  readonly chainId: Uint8Array;
}

const TOKEN_LIFETIME_US = 60_000_000n;
/** A token is reused for a third of its lifetime, which leaves the rest for clock skew. */
const TOKEN_REUSE_MS = 20_000;
/** How long a node that has failed is not preferred to others, although it is trusted. */
export const SPARED_MS = 15_000;
/** The newest protocol that this client knows. Every call announces it. */
const PROTOCOL = "3";

const CHANNEL_OPTIONS: grpc.ChannelOptions = {
  // A node that lost power sends no FIN: only a ping reveals that a stream is dead.
  "grpc.keepalive_time_ms": 20_000,
  "grpc.keepalive_timeout_ms": 10_000,
  // A killed node is back within a second or two; gRPC's backoff would ignore it for minutes.
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  // A hidden retry would make a request that a node has seen look as if it was never sent.
  "grpc.enable_retries": 0,
  "grpc.enable_http_proxy": 0,
  "grpc.enable_channelz": 0,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.max_receive_message_length": 64 << 20,
};

/** The channel option that holds the signal which destroys the channel's sockets. */
const SOCKET_SIGNAL = "twinledger.socket_signal";

/**
 * Passes an address to `net.connect` with a signal. Closing a channel leaves a socket that is still
 * connecting, so a node that has lost power or hangs would keep the program from exiting.
 */
class AbortableResolver implements grpc.experimental.Resolver {
  readonly #report: () => void;
  #hasReported = false;

  constructor(
    target: grpc.experimental.GrpcUri,
    listener: grpc.experimental.ResolverListener,
    options: grpc.ChannelOptions,
  ) {
    const { host = "", port = 0 } = grpc.experimental.splitHostPort(target.path) ?? {};
    const closed: Signal = options[SOCKET_SIGNAL];
    let [newest, isInUse] = [new AbortController(), false];
    closed.addEventListener("abort", () => newest.abort());
    const address = {
      host,
      port,
      // Each socket gets its own, because Node.js never removes a socket's listener from it.
      get signal() {
        if (!isInUse && !closed.aborted) [newest, isInUse] = [new AbortController(), true];
        queueMicrotask(() => {
          isInUse = false;
        });
        return newest.signal;
      },
    };
    this.#report = () => listener({ ok: true, value: [{ addresses: [address] }] }, {}, null, "");
  }

  /** Once is enough, because `net.connect` looks up the host each time. */
  updateResolution(): void {
    if (!this.#hasReported) process.nextTick(this.#report);
    this.#hasReported = true;
  }

  /** An idle channel calls this, and asks again when it is used. */
  destroy(): void {
    this.#hasReported = false;
  }

  static getDefaultAuthority(target: grpc.experimental.GrpcUri): string {
    return target.path;
  }
}

/** One node under one of its certificates. It connects at its first call. */
export class RemoteNode {
  /** The member, whose name every node's id begins with. */
  readonly member: string;
  /** The height that it is known to have executed. */
  reached = 0;
  /** Until when it is not preferred, after it failed to take a transaction. */
  sparedUntil = 0;
  #client: grpc.Client | undefined;
  readonly #closed = new Cancellation();
  readonly #calls = new Set<grpc.Call>();
  readonly #tokens = new Map<DescMethod, { madeAt: number; metadata: Promise<grpc.Metadata> }>();

  /** Without a certificate the connection is plaintext. */
  constructor(
    readonly id: string,
    readonly address: string,
    readonly certificate: Buffer | undefined,
    readonly caller: Caller,
  ) {
    this.member = memberOf(id);
  }

  /** Whether it belongs to the caller's own member. */
  get isOwn(): boolean {
    return this.caller.identity.name.startsWith(`${this.member}/`);
  }

  /** Makes one call. `onSend` runs just before the request may leave. */
  async call<In extends DescMessage, Out extends DescMessage>(
    method: Method<In, Out>,
    request: MessageInitShape<In>,
    limit: Limit,
    onSend?: () => void,
  ): Promise<MessageShape<Out>> {
    const metadata = await this.#token(method, limit);
    const [client, { signal }] = [this.#connected(), limit];
    const options = { deadline: Date.now() + limit.remainingMs };
    signal?.throwIfAborted();
    onSend?.();
    return new Promise((resolve, reject) => {
      const call = client.makeUnaryRequest(
        ...codec(method),
        request,
        metadata,
        options,
        (error, response) =>
          response ? resolve(response) : reject(this.failure(error as grpc.ServiceError)),
      );
      this.#track(call, signal);
    });
  }

  /** Yields the messages of a stream, until it ends or `signal` cancels it. */
  async *read<In extends DescMessage, Out extends DescMessage>(
    method: Method<In, Out>,
    request: MessageInitShape<In>,
    limit: Limit,
  ): AsyncGenerator<MessageShape<Out>> {
    const metadata = await this.#token(method, limit);
    limit.signal?.throwIfAborted();
    const call = this.#connected().makeServerStreamRequest(...codec(method), request, metadata);
    this.#track(
      call.on("error", () => {}),
      limit.signal,
    ); // an error may follow the cancellation
    try {
      yield* call;
    } catch (error) {
      throw this.failure(error as grpc.ServiceError);
    } finally {
      call.cancel();
    }
  }

  /** Opens a stream in both directions. */
  async open<In extends DescMessage, Out extends DescMessage>(
    method: Method<In, Out>,
    limit: Limit,
  ): Promise<grpc.ClientDuplexStream<MessageInitShape<In>, MessageShape<Out>>> {
    const metadata = await this.#token(method, limit);
    const call = this.#connected().makeBidiStreamRequest(...codec(method), metadata);
    this.#track(call);
    return call;
  }

  /** Converts the status of one of its calls. */
  failure(status: grpc.StatusObject): LedgerError {
    const state = this.#client?.getChannel().getConnectivityState(false);
    return fromRpc(status, this.address, state === grpc.connectivityState.READY);
  }

  /** Cancels its calls, and closes the connection for good. */
  close(): void {
    for (const call of this.#calls) call.cancel();
    this.#client?.close();
    this.#closed.abort();
  }

  async #token(method: DescMethod, limit: Limit): Promise<grpc.Metadata> {
    let token = this.#tokens.get(method);
    // By the wall clock, as nodes judge it: the machine may have slept, or its clock been set.
    if (!token || Math.abs(Date.now() - token.madeAt) > TOKEN_REUSE_MS) {
      token = { madeAt: Date.now(), metadata: this.#makeToken(method) };
      this.#tokens.set(method, token);
      token.metadata.catch(() => this.#tokens.delete(method));
    }
    return limit.race(token.metadata, signerTimedOut);
  }

  async #makeToken(method: DescMethod): Promise<grpc.Metadata> {
    const { identity, chainId } = this.caller;
    const issuedAtUs = BigInt(Date.now()) * 1000n;
    const body = encode(ReadTokenBodySchema, {
      // Without a chain in the token, a node of another chain answers and says which it serves.
      chainId: method.name === "GetConsortium" ? undefined : chainId,
      node: this.id,
      method: pathOf(method),
      identity: identity.name,
      issuedAtUs,
      expiresAtUs: issuedAtUs + TOKEN_LIFETIME_US,
    });
    const signature = await signAs(identity, inDomain("read-token", body));
    const metadata = new grpc.Metadata();
    metadata.set("twinledger-read-token-bin", encode(ReadTokenSchema, { body, signature }));
    metadata.set("twinledger-protocol", PROTOCOL);
    return metadata;
  }

  #connected(): grpc.Client {
    if (this.#closed.aborted) throw new NotReached(`${this.address}: the connection is closed`);
    this.#client ??= this.#connect();
    return this.#client;
  }

  #connect(): grpc.Client {
    grpc.experimental.registerResolver("twinledger", AbortableResolver);
    const [target, pinned] = [`twinledger:${this.address}`, this.certificate];
    const options = { ...CHANNEL_OPTIONS, [SOCKET_SIGNAL]: this.#closed };
    if (!pinned) return new grpc.Client(target, grpc.credentials.createInsecure(), options);
    const { pem, hostName } = readCertificate(pinned, this.id);
    // Always pass a root: without one, every public authority would be trusted.
    const credentials = grpc.credentials.createSsl(Buffer.from(pem), null, null, {
      rejectUnauthorized: true,
      checkServerIdentity: (_, presented) =>
        pinned.equals(presented.raw) ? undefined : new Error("it has another certificate"),
    });
    return new grpc.Client(target, credentials, {
      ...options,
      "grpc.ssl_target_name_override": hostName,
    });
  }

  #track(call: grpc.Call, signal?: Signal): void {
    const cancel = () => call.cancel();
    this.#calls.add(call);
    signal?.addEventListener("abort", cancel);
    call.on("status", () => {
      this.#calls.delete(call);
      signal?.removeEventListener("abort", cancel);
    });
  }
}

/** The first DNS name tells a node which of its certificates to present. */
function readCertificate(der: Buffer, nodeId: string): { pem: string; hostName: string } {
  try {
    const certificate = new X509Certificate(der);
    const hostName = /(?:^|, )DNS:([\w.-]+)/.exec(certificate.subjectAltName ?? "")?.[1];
    if (hostName) return { pem: certificate.toString(), hostName };
  } catch {
    // One node's unusable record must not keep the client from the others.
  }
  throw new NotReached(`the certificate of ${nodeId} is not valid`);
}

function memberOf(nodeId: string): string {
  return nodeId.replace(/-[^-]*$/, "");
}

function pathOf(method: DescMethod): string {
  return `/${method.parent.typeName}/${method.name}`;
}

function encode<Desc extends DescMessage>(schema: Desc, fields: MessageInitShape<Desc>): Buffer {
  const raw = toBinary(schema, create(schema, fields));
  return Buffer.from(raw.buffer, raw.byteOffset, raw.length);
}

function codec<In extends DescMessage, Out extends DescMessage>(method: Method<In, Out>) {
  const [input, output]: [In, Out] = [method.input, method.output];
  return [
    pathOf(method),
    (request: MessageInitShape<In>) => encode(input, request),
    // A plain array, because the slices of a Buffer are Buffers, whose `slice` does not copy.
    (raw: Buffer) => fromBinary(output, new Uint8Array(raw)),
  ] as const;
}

/** The nodes in the order in which they are asked. A client stays with the first until it fails. */
export class Nodes {
  readonly caller: Caller;
  /** The id of the node that it began with. */
  readonly preferred: string | undefined;
  #order: RemoteNode[] = [];
  /** The size of the consortium, of which this client may know only a part. */
  #memberCount = 0;
  /** How many members have a node, by the profile and the newest certified head. */
  #membersWithNodes: number;
  /** Each node's address at the last certified head, by id. */
  #recordedAddresses = new Map<string, string>();
  /** The only nodes that may be asked, if any. They keep their addresses, which may be tunnels. */
  readonly #only: readonly TrustedNode[] | undefined;
  /** Aborts, with BAD_REQUEST as its reason, when the client is closed. */
  readonly closed = new Cancellation();

  /** `names` are the ids or addresses of the nodes to ask first. */
  constructor(
    readonly profile: Profile,
    identity: Identity,
    names: readonly string[],
    discover: boolean,
  ) {
    this.caller = { identity, chainId: profile.chainId };
    const ids = profile.nodes.map((node) => node.id);
    this.#membersWithNodes = new Set(ids.map(memberOf)).size;
    const named = names.map(
      (name) =>
        profile.nodes.find((node) => name === node.id || name === node.address)?.id ??
        fail("NO_SUCH_NODE", `${name}; known are ${ids.join(", ")}`),
    );
    this.#only = discover
      ? undefined
      : profile.nodes.filter(({ id }) => named.length === 0 || named.includes(id));
    this.#follow(profile.nodes);
    const own = this.#order.filter((node) => node.isOwn).map((node) => node.id);
    this.#sortBy([...named, ...(profile.firstNode ? [profile.firstNode] : []), ...own]);
    this.preferred = this.#order[0]?.id;
  }

  get all(): readonly RemoteNode[] {
    return this.#order;
  }

  get isClosed(): boolean {
    return this.closed.aborted;
  }

  /** How many members this client can ask. */
  get members(): number {
    return new Set(this.#order.map((node) => node.member)).size;
  }

  /** How many members must agree: more than may lie, and at least two if there are two. */
  get needed(): number {
    const members = this.members;
    const faulty = Math.floor((Math.max(members, this.#memberCount) - 1) / 3);
    return Math.min(members, Math.max(2, faulty + 1));
  }

  /** How many other members must agree on what is private, however few this client can ask. */
  get enough(): number {
    return Math.max(2, Math.floor((this.#membersWithNodes - 1) / 3) + 1);
  }

  /** Returns whether a node may see any value, and is believed about what is private. */
  trusts(node: RemoteNode): boolean {
    return node.isOwn || (this.profile.trust ?? []).includes(node.member);
  }

  /** Returns whether a node is trusted, and has not just failed. */
  prefers(node: RemoteNode): boolean {
    return this.trusts(node) && performance.now() >= node.sparedUntil;
  }

  /** Returns the first node that passes a test. Throws BAD_REQUEST if the client is closed. */
  first(test: (node: RemoteNode) => boolean): RemoteNode | undefined {
    this.closed.throwIfAborted();
    return this.#order.find(test);
  }

  /** Trusts the nodes that a certified head commits to, unless the profile is newer. */
  adopt(height: number, members: readonly Member[]): void {
    this.#memberCount = members.length;
    if (height < this.profile.height || this.isClosed) return;
    const nodes = members.flatMap((member) => member.nodes);
    const ids = [...nodes, ...this.profile.nodes].map((node) => node.id);
    this.#membersWithNodes = new Set(ids.map(memberOf)).size;
    this.#follow(
      nodes.map(({ id, clientAddress, certificates }) => ({
        id,
        address: this.#chosenAddress(id) ?? clientAddress,
        certificates: certificates.map((each) => each.der),
      })),
    );
    this.#recordedAddresses = new Map(nodes.map((node) => [node.id, node.clientAddress]));
  }

  /** Returns a known node's address, unless that was the ledger's. It may be a tunnel's. */
  #chosenAddress(id: string): string | undefined {
    const address = this.#order.find((node) => node.id === id)?.address;
    return address === this.#recordedAddresses.get(id) ? undefined : address;
  }

  /** Replaces the nodes. One with a new certificate or address keeps its position. */
  #follow(trusted: readonly TrustedNode[]): void {
    const known = this.#order;
    const allowed =
      this.#only?.flatMap(({ id, address }) =>
        trusted.filter((node) => node.id === id).map((node) => ({ ...node, address })),
      ) ?? trusted;
    const wanted = allowed.flatMap(({ id, address, certificates }) =>
      (this.profile.insecure ? [undefined] : certificates.toReversed()).map((der) => {
        const isSame = (node: RemoteNode) =>
          node.id === id && (!der || (node.address === address && node.certificate?.equals(der)));
        return (
          known.find(isSame) ?? new RemoteNode(id, address, der && Buffer.from(der), this.caller)
        );
      }),
    );
    if (wanted.length === 0) return;
    this.#order = [...new Set([...known.filter((node) => wanted.includes(node)), ...wanted])];
    if (wanted.some((node) => !known.includes(node))) this.#sortBy(known.map((node) => node.id));
    for (const node of known) if (!wanted.includes(node)) node.close();
  }

  #sortBy(ids: string[]): void {
    const position = ({ id }: RemoteNode) => (ids.includes(id) ? ids.indexOf(id) : ids.length);
    this.#order.sort((a, b) => position(a) - position(b));
  }

  /** Moves a node to the front. */
  promote(node: RemoteNode): void {
    this.#order = this.#order.toSorted((a, b) => Number(b === node) - Number(a === node));
  }

  /** Moves a node to the end, so that it is asked again only after all others. */
  demote(node: RemoteNode): void {
    node.reached = 0; // after a restart it may have to execute blocks again
    this.#order = this.#order.toSorted((a, b) => Number(a === node) - Number(b === node));
  }

  close(): void {
    this.closed.abort(new LedgerError("BAD_REQUEST", "this client has been closed"));
    for (const node of this.#order) node.close();
  }
}
