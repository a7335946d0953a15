/**
 * Tracks the newest certified head, and verifies claims under it.
 *
 * A head is proven once and then serves all reads for a moment. A read that must see more, such as
 * this client's own write, first advances to a newer head. A node that fails a check is left.
 */

import { randomUUID } from "node:crypto";
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { equal, toHex } from "../core/bytes.js";
import { catching, fail, LedgerError } from "../core/errors.js";
import { LedgerService, type ProveRequestSchema } from "../v1/ledger_service_pb.js";
import { type Claim, decodeBundle } from "../verify/bundle.js";
import { checkBareClaim, checkClaim, follow, truncation, trustedHead } from "../verify/index.js";
import type { Certificate, Checkpoint, TrustState } from "../verify/ledger-types.js";
import type { CheckedClaim } from "../verify/result.js";
import { fitsIndex } from "../verify/trees.js";
import { warn } from "./attempts.js";
import { hasCode } from "./failures.js";
import type { Limit } from "./limit.js";
import type { RemoteNode } from "./nodes.js";
import type { Session } from "./session.js";

const { prove } = LedgerService.method;

export type Question = NonNullable<MessageInitShape<typeof ProveRequestSchema>["claim"]>;

/** A certified head. */
export interface Head {
  readonly trust: TrustState;
  readonly checkpoint: Checkpoint;
  /** The height and the time of its newest block. */
  readonly height: number;
  readonly timeUs: bigint;
  /** Its proof. */
  readonly bundle: Uint8Array;
}

/** How long a head serves reads before a newer one is requested. */
const FRESH_MS = 250;
/** Members sign every ten seconds. An older head means that a node hides one, or too few sign. */
const OLD_SECONDS = 60;
/** The least time between two writes of the head's file. */
const SAVE_MS = 5_000;

export class LightClient {
  /** Whether a node reports blocks above the head that cannot be certified now. */
  isLagging = false;
  #head: Head | undefined;
  #fetchedAt = Number.NEGATIVE_INFINITY;
  #fetching: { height: number; ended: Promise<unknown> } | undefined;
  /** The age of the signatures that a node last presented. */
  #ageS = 0;
  #isOld = false;
  #saved: Head | undefined;
  #savedAt = Number.NEGATIVE_INFINITY;
  #saving: Promise<void> = Promise.resolve();

  /** `file` keeps the newest head, so that no node can present an older one after a restart. */
  constructor(
    readonly session: Session,
    readonly file: string | undefined,
  ) {}

  /** The height of the newest head so far; -1 before the first. */
  get height(): number {
    return this.#head?.height ?? -1;
  }

  /** Starts from the head in the file, if there is one. */
  async load(): Promise<void> {
    this.#saved = await this.#readFile();
    if (this.#saved) this.#adopt(this.#saved);
  }

  /** Returns a recent head that covers `minHeight`, and what this client has seen. */
  async fresh(limit: Limit, minHeight = 0): Promise<Head> {
    const since = performance.now() - FRESH_MS;
    const height = Math.max(minHeight, this.session.seenHeight);
    const usable = () =>
      this.#fetchedAt > since && this.height >= height ? this.#head : undefined;
    // A fetch that waits for a greater height is not shared: a node may have invented that height.
    while (!usable() && this.#fetching && this.#fetching.height <= height) {
      await limit.race(
        this.#fetching.ended,
        () => new LedgerError("NOT_CERTIFIED", "no node proved a head in time"),
      );
    }
    const known = usable();
    if (known) return known;
    const fetched = this.fetch(limit, minHeight);
    const end = () => {
      if (this.#fetching === fetching) this.#fetching = undefined;
    };
    const fetching = { height, ended: fetched.then(end, end) };
    this.#fetching = fetching;
    return fetched;
  }

  /** Asks for the newest head. Without `minHeight`, it need not cover what this client has seen. */
  async fetch(limit: Limit, minHeight?: number): Promise<Head> {
    const startedAt = performance.now();
    let old: LedgerError | undefined;
    const attempt = async (node: RemoteNode, each: Limit) => {
      const height = minHeight === undefined ? 0 : Math.max(minHeight, this.session.seenHeight);
      const head = await this.#advance(node, height, each);
      const ageS = this.#ageS;
      if (Math.abs(ageS) <= OLD_SECONDS) return head;
      const when = ageS > 0 ? `${ageS} s ago` : `${-ageS} s in the future`;
      const fault = Number.isFinite(ageS) ? `was signed ${when}` : "has no valid signatures";
      old = new LedgerError("HEAD_ROLLED_BACK", `${node.id}: its newest state ${fault}`);
      throw old;
    };
    let head: Head;
    try {
      head = await (minHeight === undefined
        ? this.session.ask(limit, attempt)
        : this.session.read(limit, attempt));
      this.#isOld = false;
    } catch (error) {
      if (!old || !this.#head || !hasCode(error, "HEAD_ROLLED_BACK") || this.session.nodes.isClosed)
        throw error;
      // No node has a newer head, so too few members sign.
      if (!this.#isOld)
        warn(`reads may be out of date, as no node has a recent head. ${old.detail}`);
      [head, this.#isOld] = [this.#head, true];
    }
    this.#fetchedAt = Math.max(this.#fetchedAt, startedAt);
    return head;
  }

  /** Adopts one node's newest head, and returns it. */
  async #advance(node: RemoteNode, minHeight: number, limit: Limit): Promise<Head> {
    for (;;) {
      const previous = this.#head?.trust ?? null;
      const claim = { case: "head", value: {} } as const;
      const request = {
        claim,
        trustedSize: previous?.head?.size,
        minHeight: BigInt(minHeight),
        settled: true,
      };
      try {
        const { bundle, uncertifiedHeight } = await node.call(prove, request, limit);
        // Each head must extend the one before it, also if another call adopted that meanwhile.
        if (this.#head && this.#head.checkpoint.size !== previous?.head?.size) {
          if (this.#head.height < minHeight || Math.abs(this.#ageS) > OLD_SECONDS) continue;
          return this.#head;
        }
        const { trust, certificate } = blaming(node, () =>
          follow(bundle, this.session.nodes.caller.chainId, previous),
        );
        const head = this.#head && trust === previous ? this.#head : headOf(bundle, trust);
        if (head.height < minHeight)
          fail("HEIGHT_NOT_REACHED", `${node.id} cannot yet prove block ${minHeight}`);
        this.#adopt(head);
        this.isLagging = uncertifiedHeight > 0;
        this.#ageS = ageOf(certificate);
        return head;
      } catch (error) {
        if (
          previous &&
          hasCode(error, "HEAD_CONFLICT", "PROOF_NOT_ANCHORED", "HEIGHT_NOT_REACHED")
        ) {
          // A recovery may have cut off the trusted head. Only a proof from genesis shows that.
          const cause = node
            .call(prove, { claim }, limit)
            .then(({ bundle }) => truncation(bundle, previous));
          throw (await cause.catch(() => undefined)) ?? error;
        }
        throw error;
      }
    }
  }

  #adopt(head: Head): void {
    if (head !== this.#head) {
      this.#head = head;
      this.session.adopt(head.height, head.timeUs, head.trust.consortium);
    }
    if (performance.now() - this.#savedAt > SAVE_MS) this.save();
  }

  /** Asks one node for a claim and verifies it under a head. The caller checks what it is about. */
  async claimAt(
    node: RemoteNode,
    head: Head,
    claim: Question,
    limit: Limit,
  ): Promise<[CheckedClaim, Claim]> {
    const answer = await node.call(prove, { claim, underSize: head.checkpoint.size }, limit);
    const checked = blaming(node, () => checkBareClaim(answer.claim, head.trust));
    return [checked.claim, checked.disclosed];
  }

  /** Asks node after node for a claim about the newest block, until `read` accepts one. */
  async newest<T>(
    question: Question,
    limit: Limit,
    read: (claim: CheckedClaim) => T | undefined,
  ): Promise<T> {
    const ask = (head: Head) =>
      this.session.ask(limit, async (node, each) => {
        const [claim] = await this.claimAt(node, head, question, each);
        if (Number(claim.header.height) !== head.height) {
          fail(
            "HEAD_ROLLED_BACK",
            `${node.id} answered for block ${claim.header.height}, not for ${head.height}`,
          );
        }
        return read(claim) ?? provesOther(node);
      });
    try {
      return await ask(await this.fresh(limit));
    } catch (error) {
      // The ledger may have advanced so far meanwhile that nodes pruned the state of that head.
      if (!hasCode(error, "PRUNED")) throw error;
      return ask(await this.fetch(limit, 0));
    }
  }

  /** Writes the newest head, unless it is saved. A failure is only a warning. */
  save(): Promise<void> {
    const [head, file] = [this.#head, this.file];
    if (!file || !head || head === this.#saved) return this.#saving;
    [this.#saved, this.#savedAt] = [head, performance.now()];
    const temporary = `${file}.${randomUUID()}.tmp`;
    this.#saving = this.#saving.then(async () => {
      try {
        await writeFile(temporary, head.bundle, { flush: true });
        // Another process may have saved a newer one.
        if (((await this.#readFile())?.height ?? -1) < head.height) await rename(temporary, file);
      } catch (error) {
        this.#savedAt = Number.POSITIVE_INFINITY; // only `close` tries again
        warn(
          `cannot save the newest head; to do without, pass the result of loadProfile: ${error}`,
        );
      }
      await rm(temporary, { force: true }).catch(() => {});
    });
    return this.#saving;
  }

  async #readFile(): Promise<Head | undefined> {
    let head: Head;
    try {
      if (!this.file) return undefined;
      const bundle = new Uint8Array(await readFile(this.file));
      head = headOf(bundle, trustedHead(bundle));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      const fault = `${this.file}, which records what you have verified, is not valid`;
      fail(
        "CONFIG_INVALID",
        `${fault} (${(error as Error).message}); move it away only if you know why`,
      );
    }
    if (!equal(head.trust.chainId, this.session.nodes.caller.chainId)) {
      fail("WRONG_CHAIN", `${this.file} is for chain ${toHex(head.trust.chainId)}`);
    }
    return head;
  }
}

/** Returns the seconds since the median signature, which half of the signers cannot move. */
function ageOf(certificate: Certificate | null): number {
  const times = certificate?.cosignatures.map((each) => Number(each.timestampS)) ?? [];
  const median = times.sort((a, b) => a - b)[(times.length - 1) >> 1];
  return median === undefined ? Number.POSITIVE_INFINITY : Math.round(Date.now() / 1000) - median;
}

/** Reads a bundle that has been verified. */
function headOf(bundle: Uint8Array, trust: TrustState): Head {
  const [{ claim }, checkpoint] = [decodeBundle(bundle), trust.head];
  if (claim.kind !== "head" || !checkpoint)
    fail("PROOF_INVALID", "it does not prove a state of the ledger");
  const { height, timeUs } = checkClaim(claim, checkpoint).header;
  return { trust, checkpoint, height: Number(height), timeUs, bundle };
}

/** Runs a check of a node's answer, and names that node in its error. */
export function blaming<T>(node: RemoteNode, check: () => T): T {
  return catching(check, ({ code, detail }) =>
    fail(code, detail ? `${node.id}: ${detail}` : node.id),
  );
}

/** Returns whether a transaction's proof fits the index in its block that a node reports. */
export function isAtIndex(
  index: number,
  proof: { sides: bigint; receiptPath: Uint8Array },
): boolean {
  return fitsIndex(index, proof.sides, proof.receiptPath.length / 32);
}

export function provesOther(node: RemoteNode): never {
  return fail("PROOF_INVALID", `${node.id} proves something else than was asked`);
}
