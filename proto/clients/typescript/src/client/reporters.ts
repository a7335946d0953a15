/**
 * The members that have told a client of protocol 3, in a file beside its profile. Without the file,
 * a client that restarts and reaches only a liar would believe that no series is private.
 */

import { appendFileSync, existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { toHex } from "../core/bytes.js";
import { warn } from "./attempts.js";
import type { Nodes } from "./nodes.js";

const UNSAVED =
  "Make it writable, or set TWINLEDGER_EXPECT_PROTOCOL_3=1, " +
  "so that a lying node gets no private samples after a restart.";

export class Reporters {
  readonly members = new Set<string>();
  readonly #file: string | undefined;
  readonly #prefix: string;
  #warns: boolean;

  constructor(
    readonly nodes: Nodes,
    warns: boolean,
  ) {
    this.#file = nodes.profile.file && `${nodes.profile.file}.protocol`;
    this.#prefix = `${toHex(nodes.profile.chainId)} `;
    this.#warns = warns;
  }

  /** Reads those of earlier processes. Without `discover`, it takes only those that it may ask. */
  async recall(discover: boolean): Promise<void> {
    if (!this.#file || !existsSync(this.#file)) return;
    // A file that cannot be read may name any member.
    const text = await readFile(this.#file, "utf8").catch(() =>
      this.nodes.all.map((node) => this.#prefix + node.member).join("\n"),
    );
    for (const line of text.split("\n").map((it) => it.trim())) {
      const member = line.slice(this.#prefix.length);
      const mayAsk = discover || this.nodes.all.some((node) => node.member === member);
      if (line.startsWith(this.#prefix) && mayAsk) this.members.add(member);
    }
  }

  /** Notes a member. It is on the disk before the client acts on its word. */
  add(member: string): void {
    if (this.members.has(member)) return;
    this.members.add(member);
    try {
      // The last line may be torn.
      if (this.#file) appendFileSync(this.#file, `\n${this.#prefix}${member}\n`, { flush: true });
    } catch (error) {
      if (this.#warns && this.nodes.all.some((node) => !node.isOwn)) {
        this.#warns = false;
        warn(`cannot write ${this.#file}: ${(error as Error).message}. ${UNSAVED}`);
      }
    }
  }
}
