/** `ledger.twins`. Each write is one transaction, and throws as `ledger.submit` does. */

import { Timestamp } from "../core/canonical.js";
import { fail } from "../core/errors.js";
import { escapePrefix, escapeTwinId } from "../core/escapes.js";
import { excerpt } from "../core/untrusted.js";
import type { Operation } from "../v1/operation_pb.js";
import { type AskOptions, ask } from "./approvals.js";
import {
  type CommandOutcome,
  CommandPending,
  openRequests,
  outcome,
  unanswered,
} from "./commands.js";
import { custodian, type HandOverOptions, handOver } from "./custody.js";
import {
  type CallOptions,
  checkCount,
  checkObject,
  interruptible,
  Limit,
  positive,
  type Signal,
  version,
} from "./limit.js";
import * as operations from "./operations.js";
import type { Reads, TwinFilter } from "./reads.js";
import {
  afterBlock,
  type Command,
  parseCursor,
  type Receipt,
  type Twin,
  type TwinUpdate,
} from "./records.js";
import type { Sender, WriteOptions } from "./sender.js";
import type { Session } from "./session.js";
import { history, Watch } from "./updates.js";
import type { ValueInput } from "./values.js";

const DAY_MS = 86_400_000;

export interface WatchOptions extends CallOptions {
  /** Up to 100 twins. Without `ids` and `prefix`, all twins are watched. */
  ids?: readonly string[];
  prefix?: string;
  /** The `cursor` of a receipt or an update. Default: the newest block. */
  after?: string;
}

export interface CommandOptions extends Omit<WriteOptions, "certified" | "public"> {
  /** How long a device has to answer; at most a day. Default: 30 seconds. */
  withinMs?: number;
  /** The one identity that may answer. */
  device?: string;
  /** If false, the status is SENT as soon as the request is on the ledger. */
  wait?: boolean;
}

export class Twins {
  readonly #sender: Sender;
  readonly #reads: Reads;
  readonly #session: Session;

  /** @internal */
  constructor(sender: Sender) {
    [this.#sender, this.#reads, this.#session] = [sender, sender.reads, sender.session];
  }

  /** Creates a twin. */
  async create(twin: string, options: operations.Creation & WriteOptions = {}): Promise<Receipt> {
    checkCount(arguments, 2);
    return this.#write(options, (rest) => operations.createTwin(twin, rest));
  }

  /** Changes properties of a twin. Every member can see the values. */
  async update(twin: string, options: operations.Update & WriteOptions): Promise<Receipt> {
    checkCount(arguments, 2);
    return this.#write(options, (rest) => operations.updateTwin(twin, rest));
  }

  /** Adds a relationship from one twin to another. */
  async relate(
    source: string,
    name: string,
    target: string,
    options: operations.Relation & WriteOptions = {},
  ): Promise<Receipt> {
    checkCount(arguments, 4);
    return this.#write(options, (rest) => operations.relate(source, name, target, rest));
  }

  /** Records samples, all or none. One transaction holds about 15,000 numbers. */
  async record(
    twin: string,
    samples: operations.Samples,
    options: operations.Precondition & WriteOptions = {},
  ): Promise<Receipt> {
    checkCount(arguments, 3);
    return this.#write(options, (rest) => operations.record(twin, samples, rest));
  }

  /** Answers a request that `commands` yielded: with `{ result }`, or `{ error: String(error) }`. */
  async answer(
    request: Pick<Command, "twinId" | "name" | "number">,
    options: operations.Answer & WriteOptions = {},
  ): Promise<Receipt> {
    checkCount(arguments, 2);
    const { twinId, name, number } = request;
    return this.#write(options, (rest) =>
      operations.answerCommand(twinId, name, number, rest as operations.Answer),
    );
  }

  /**
   * Offers a twin that your member has to another. Returns the number of the approval by which an
   * operator of the receiver takes it. Protocol 3.
   *
   * @throws NOT_CUSTODIAN, PARTS_UNDECIDED, HAND_OVER_PENDING or BAD_HAND_OVER_TIME, among others.
   */
  async handOver(twin: string, receiver: string, options: HandOverOptions = {}): Promise<number> {
    checkCount(arguments, 3);
    const limitOf = this.#limits(options, "at", "note", "withParts", "relationship", "lifetimeMs");
    return handOver(this.#sender, escapeTwinId(twin), receiver, options, limitOf);
  }

  /** Offers a twin to a buyer, and returns the number of the approval. */
  async sell(
    twin: string,
    buyer: string,
    options: operations.Sale & AskOptions & { reason?: string } = {},
  ): Promise<number> {
    checkCount(arguments, 3);
    const { reason, lifetimeMs, timeoutMs, signal, ...sale } = checkObject(options);
    const transfer = operations.transferTwin(twin, buyer, sale);
    return ask(this.#sender, [transfer], reason || "sale", { lifetimeMs, timeoutMs, signal });
  }

  /** Returns the member that has a twin's thing. That is its owner until it is handed over. */
  async custodian(twin: string, options: CallOptions = {}): Promise<string> {
    checkCount(arguments, 2);
    return custodian(this.#reads, escapeTwinId(twin), this.#session.limit(options));
  }

  async #write<T extends WriteOptions>(
    options: T,
    build: (rest: Omit<T, keyof WriteOptions>) => Operation,
  ): Promise<Receipt> {
    checkObject(options);
    const { authors, certified, timeoutMs, signal, public: isPublic, ...rest } = options;
    const operation = build(rest);
    const sending = { authors, certified, timeoutMs, signal, public: isPublic };
    return this.#sender.submit(operation, sending);
  }

  /** Returns a twin, no older than this client's last write. Throws TWIN_NOT_FOUND. */
  async get(twin: string, options: CallOptions = {}): Promise<Twin> {
    checkCount(arguments, 2);
    return this.#reads.twin(escapeTwinId(twin), this.#session.limit(options));
  }

  /** Yields twins in the order of their ids. Each is proven, but not that none is missing. */
  list(options: TwinFilter & CallOptions = {}): AsyncGenerator<Twin, void> {
    checkCount(arguments, 1);
    const limitOf = this.#limits(options, "prefix", "owner", "model", "onlyActive");
    const filter = { ...options, prefix: escapePrefix(options.prefix ?? "") };
    return interruptible(options.signal, (signal) =>
      this.#reads.list(filter, () => limitOf(signal)),
    );
  }

  /** Yields a twin's updates from the first. Each is proven, and that none is missing. */
  history(
    twin: string,
    options: { afterVersion?: number } & CallOptions = {},
  ): AsyncGenerator<TwinUpdate, void> {
    checkCount(arguments, 2);
    const limitOf = this.#limits(options, "afterVersion");
    const after = version(options.afterVersion ?? 0);
    return interruptible(options.signal, (signal) =>
      history(this.#reads, escapeTwinId(twin), after, () => limitOf(signal)),
    );
  }

  /**
   * Starts a watch, which yields every later update until it is aborted or the client is closed. It
   * resumes at another node without gaps or repetitions. Each update is proven, but not that a
   * dishonest node has left out none.
   */
  async watch(options: WatchOptions = {}): Promise<AsyncGenerator<TwinUpdate, void>> {
    checkCount(arguments, 1);
    const limit = this.#session.limit(options, "ids", "prefix", "after");
    const { ids, prefix = "", after, timeoutMs = this.#session.timeoutMs, signal } = options;
    if (ids !== undefined && !(Array.isArray(ids) && (ids.length > 0 || prefix))) {
      fail("BAD_REQUEST", "ids lists at least one twin; leave it out to watch all");
    }
    const wildcard = ids?.find((id) => String(id).includes("*"));
    if (wildcard) fail("BAD_TWIN_ID", `${excerpt(wildcard)}; a watch has no wildcards`);
    const watched = [ids?.map((id) => escapeTwinId(id)) ?? [], escapePrefix(prefix)] as const;
    const start =
      after === undefined ? afterBlock((await this.#reads.head(limit)).height) : parseCursor(after);
    const watch = new Watch(this.#reads, ...watched, start);
    return interruptible(signal, (each) => watch.run(timeoutMs, each));
  }

  /**
   * Sends a request to a twin's devices, and waits for its outcome. `timeoutMs` does not limit the
   * waiting. If only the waiting fails, it throws `CommandPending`.
   */
  async command(
    twin: string,
    name: string,
    value: ValueInput = null,
    options: CommandOptions = {},
  ): Promise<CommandOutcome> {
    checkCount(arguments, 4);
    const limitOf = this.#limits(options, "withinMs", "device", "wait", "authors");
    const { withinMs = 30_000, device, wait = true, ...rest } = options;
    const deadline = new Timestamp(
      this.#session.nowUs + BigInt(Math.round(positive("withinMs", withinMs, DAY_MS) * 1000)),
    );
    const request = operations.sendCommand(twin, name, value, { deadline, device });
    // With an unproven number, a node could have the caller wait for the answer to another request.
    const receipt = await this.#sender.submit(request, {
      ...rest,
      certified: this.#reads.verifies,
    });
    const number = receipt.events[0]?.version ?? 0;
    if (!wait) return unanswered("SENT", number);
    return outcome(this.#sender, escapeTwinId(twin), number, limitOf).catch((error) => {
      throw new CommandPending(number, error);
    });
  }

  /** Waits until a request is answered or has expired. */
  async outcome(twin: string, number: number, options: CallOptions = {}): Promise<CommandOutcome> {
    checkCount(arguments, 3);
    return outcome(this.#sender, escapeTwinId(twin), number, this.#limits(options));
  }

  /**
   * Yields each open request for this identity once, and waits for more unless `follow` is false. A
   * device that stops between acting and answering sees the request again when it restarts.
   */
  commands(
    twin: string,
    options: { follow?: boolean } & CallOptions = {},
  ): AsyncGenerator<Command, void> {
    checkCount(arguments, 2);
    const limitOf = this.#limits(options, "follow");
    return interruptible(options.signal, (signal) =>
      openRequests(this.#reads, escapeTwinId(twin), options.follow ?? true, () => limitOf(signal)),
    );
  }

  /** Checks the options of a call of many steps, and returns the function that limits each step. */
  #limits<T extends CallOptions>(options: T, ...others: (keyof T & string)[]) {
    this.#session.limit(options, ...others);
    const { timeoutMs = this.#session.timeoutMs } = options;
    return (signal: Signal | undefined = options.signal) => new Limit(timeoutMs, signal);
  }
}
