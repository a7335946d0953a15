/** `connect`, and the client that it returns. This is the first file to read. */

import { equal, toHex } from "../core/bytes.js";
import { fail, LedgerError } from "../core/errors.js";
import { ConsortiumService } from "../v1/consortium_service_pb.js";
import { LedgerService } from "../v1/ledger_service_pb.js";
import { Approvals } from "./approvals.js";
import { LATE_MS, warn } from "./attempts.js";
import {
  checkIdentity,
  checkProfile,
  type Identity,
  loadIdentity,
  loadProfile,
  type Profile,
} from "./credentials.js";
import { NotSigned, RETRYABLE } from "./failures.js";
import { LightClient } from "./light-client.js";
import {
  type CallOptions,
  checkCount,
  checkOptions,
  interruptible,
  Limit,
  positive,
} from "./limit.js";
import { Nodes } from "./nodes.js";
import { type Items, Pipeline, type TransactionResult } from "./pipeline.js";
import { type Proof, type ProofSubject, Reads, type TransactionStatus } from "./reads.js";
import type { Receipt } from "./records.js";
import {
  LIFETIME_MS,
  type Operations,
  Sender,
  type SendOptions,
  type WriteOptions,
} from "./sender.js";
import { Session } from "./session.js";
import { SignedTransaction } from "./signing.js";
import { Twins } from "./twins.js";

const TIMEOUT_MS = 30_000;
const WINDOW = 1024;
/** A node reads no more of a stream while so many transactions are unanswered. */
const WINDOW_MAX = 8192;
/** The longest lifetime that any consortium allows. */
const LIFETIME_MS_MAX = 7 * 86_400_000;
/** How long `connect` waits for a certified head. Writing needs none, and a read asks again. */
const FIRST_HEAD_MS = 4_000;
/** How often a client looks for new nodes and certificates, and whether its first node is back. */
const REFRESH_MS = 15_000;

export interface ConnectOptions extends CallOptions {
  /** The path of a profile, beside which the newest verified head is saved; or a loaded profile. */
  profile: string | Profile;
  /** The path of a key file, or a signer. Default: the profile's `key`. */
  identity?: string | Identity;
  /** Ids or addresses of the nodes to ask first. Default: `first_node`, or the own member's node. */
  addresses?: readonly string[];
  /** If false, no nodes but those of `addresses`, or else of the profile, are ever asked. */
  discover?: boolean;
  /** If false, reads believe the node. That suits only a node that you run yourself. */
  verify?: boolean;
  /** Record times in 1970, and latitudes and longitudes that are out of range. */
  allowImplausible?: boolean;
}

/**
 * Opens a client. `timeoutMs` is also the default of its calls, 30 seconds.
 *
 * @throws CONFIG_INVALID, KEY_EXPOSED or KEY_LOCKED for a file; WRONG_CHAIN; TOKEN_REFUSED for an
 *   unknown identity; CERTIFICATE_MISMATCH; CONNECTION_LOST if no node answers in time.
 */
export async function connect(options: ConnectOptions): Promise<Ledger> {
  checkCount(arguments, 1);
  checkOptions(
    options,
    "profile",
    "identity",
    "addresses",
    "discover",
    "verify",
    "allowImplausible",
    "timeoutMs",
    "signal",
  );
  const {
    profile: source,
    addresses = [],
    discover = true,
    verify = true,
    timeoutMs = TIMEOUT_MS,
  } = options;
  const profile = typeof source === "string" ? await loadProfile(source) : checkProfile(source);
  if (!Array.isArray(addresses))
    fail("BAD_REQUEST", "addresses is a list of nodes' ids or addresses");
  const signer =
    options.identity ?? profile.key ?? fail("BAD_REQUEST", "pass identity: the path of a key file");
  const identity = typeof signer === "string" ? await loadIdentity(signer) : checkIdentity(signer);
  const session = new Session(
    new Nodes(profile, identity, addresses, discover),
    positive("timeoutMs", timeoutMs),
    options.allowImplausible === true,
  );
  const light = new LightClient(session, typeof source === "string" ? `${source}.head` : undefined);
  const limit = session.limit({ signal: options.signal });
  try {
    await light.load();
    await checkChain(session, limit);
    await fetchHead(light, limit.atMost(FIRST_HEAD_MS));
  } catch (error) {
    session.nodes.close();
    throw error;
  }
  return new Ledger(new Sender(session, new Reads(session, light, verify !== false)));
}

function checkChain(session: Session, limit: Limit): Promise<void> {
  return session.ask(limit, async (node, each) => {
    const { chainId } = await node.call(ConsortiumService.method.getConsortium, {}, each);
    if (!equal(chainId, node.caller.chainId))
      fail("WRONG_CHAIN", `${node.address} serves ${toHex(chainId.subarray(0, 32))}`);
  });
}

async function fetchHead(light: LightClient, limit: Limit): Promise<void> {
  try {
    await light.fetch(limit);
  } catch (error) {
    if (error instanceof NotSigned || !(error instanceof LedgerError && RETRYABLE.has(error.code)))
      throw error;
  }
}

/** A client of one ledger. Any number of calls may run at once. */
export class Ledger {
  readonly twins: Twins;
  readonly approvals: Approvals;
  readonly #sender: Sender;
  readonly #session: Session;
  readonly #timer = setInterval(() => this.#refresh(), REFRESH_MS).unref();
  #refreshes = 0;
  #refreshesPerReturn = 1;

  /** @internal Use `connect`. */
  constructor(sender: Sender) {
    [this.#sender, this.#session] = [sender, sender.session];
    this.twins = new Twins(sender);
    this.approvals = new Approvals(sender);
  }

  /** The chain's id in hex, which is all that the verifier of a proof needs. */
  get chainId(): string {
    return toHex(this.#session.nodes.caller.chainId);
  }

  /**
   * Signs and sends operations that succeed or fail together. Returns once they are in a block.
   *
   * @throws `Rejected` or `Expired` if the transaction has no effect; `OutcomeUnknown` if a node may
   *   have it; any other error if none has it.
   */
  async submit(operations: Operations, options: WriteOptions = {}): Promise<Receipt> {
    checkCount(arguments, 2);
    return this.#sender.submit(operations, options);
  }

  /** Signs a transaction without sending it. It expires after `lifetimeMs`, or five minutes. */
  async sign(
    operations: Operations,
    options: Omit<WriteOptions, "certified"> & { lifetimeMs?: number } = {},
  ): Promise<SignedTransaction> {
    checkCount(arguments, 2);
    const limit = this.#session.limit(options, "authors", "lifetimeMs", "public");
    const lifetimeMs = positive("lifetimeMs", options.lifetimeMs ?? LIFETIME_MS, LIFETIME_MS_MAX);
    return this.#sender.sign(this.#sender.draft(operations, options, lifetimeMs), limit);
  }

  /** Sends a signed transaction, and ends as `submit` does. Sending it again is always safe. */
  async send(transaction: SignedTransaction, options: SendOptions = {}): Promise<Receipt> {
    checkCount(arguments, 2);
    const limit = this.#session.limit(options, "certified");
    if (!(transaction instanceof SignedTransaction)) {
      fail("BAD_REQUEST", "send takes the result of ledger.sign or of SignedTransaction.fromBytes");
    }
    return this.#sender.send(transaction, limit, options);
  }

  /**
   * Sends many transactions, in no particular order, and yields the result of each. It reads at most
   * `window` items ahead of the results that were taken, and `timeoutMs` applies to each item. So
   * does `public`, unless the item is signed already.
   *
   * To stop early, abort: every transaction that was sent then still gets a result. After a `break`,
   * those in flight may take effect unreported.
   */
  submitMany(
    items: Items,
    options: { window?: number } & Pick<WriteOptions, "public"> & CallOptions = {},
  ): AsyncGenerator<TransactionResult, void> {
    checkCount(arguments, 2);
    this.#session.limit(options, "window", "public");
    const { window = WINDOW, timeoutMs = this.#session.timeoutMs, signal } = options;
    const pipeline = new Pipeline(
      this.#sender,
      positive("window", window, WINDOW_MAX),
      timeoutMs,
      options.public,
    );
    return interruptible(signal, (each) => pipeline.run(items, each));
  }

  /** Returns the status of the transaction with this id. `send` resolves the stage UNKNOWN. */
  async transaction(id: string, options: CallOptions = {}): Promise<TransactionStatus> {
    checkCount(arguments, 2);
    return this.#sender.reads.transaction(id, this.#session.limit(options));
  }

  /** Returns a verified proof, which anyone can check offline. */
  async prove(subject: ProofSubject, options: CallOptions = {}): Promise<Proof> {
    checkCount(arguments, 2);
    return this.#sender.reads.proof(subject, this.#session.limit(options));
  }

  /** Ends all calls and watches. A write that a node may have throws `OutcomeUnknown`. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#session.nodes.close();
    await this.#sender.reads.light.save();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #refresh(): Promise<void> {
    const { nodes } = this.#session;
    try {
      await this.#returnToPreferred();
      await fetchHead(this.#sender.reads.light, new Limit(FIRST_HEAD_MS, nodes.closed));
    } catch (error) {
      if (!nodes.isClosed) warn(`cannot follow the ledger's head: ${error}`);
    }
  }

  /** A node that is reachable may still be faulty, so each return to it waits twice as long. */
  async #returnToPreferred(): Promise<void> {
    const { nodes } = this.#session;
    if (nodes.all[0]?.id === nodes.preferred || ++this.#refreshes < this.#refreshesPerReturn)
      return;
    for (const node of nodes.all.filter(({ id }) => id === nodes.preferred)) {
      if (
        await node.call(LedgerService.method.getHead, {}, new Limit(LATE_MS)).catch(() => false)
      ) {
        [this.#refreshes, this.#refreshesPerReturn] = [0, 2 * this.#refreshesPerReturn];
        return nodes.promote(node);
      }
    }
  }
}
