/**
 * The members that have told a client of protocol 3, in a file beside its profile. Without the file,
 * a client that restarts and reaches only a liar would believe that no series is private.
 */

import { appendFileSync, existsSync } from "node:fs";
import { readFile, realpath } from "node:fs/promises";
import { toHex } from "../core/bytes.js";
import { warn } from "./attempts.js";
import type { Nodes } from "./nodes.js";

const UNSAVED =
  "Make it writable, or set TWINLEDGER_EXPECT_PROTOCOL_3=1, " +
  "so that a lying node gets no private samples after a restart.";

export class Reporters {
  readonly members = new Set<string>();
  readonly #files = new Set<string>();
  readonly #prefix: string;
  #warns: boolean;

  constructor(
    readonly nodes: Nodes,
    warns: boolean,
  ) {
    this.#prefix = `${toHex(nodes.profile.chainId)} `;
    this.#warns = warns;
  }

  /** Reads those of earlier processes. A client that is limited to one member takes no other. */
  async recall(discover: boolean): Promise<void> {
    const { file } = this.nodes.profile;
    if (!file) return;
    const askable = new Set(this.nodes.all.map((node) => node.member));
    this.#files.add(`${file}.protocol`).add(`${await realpath(file).catch(() => file)}.protocol`);
    for (const path of [...this.#files].filter(existsSync)) {
      const lines = await readFile(path, "utf8").then(
        (text) => text.split("\n").map((it) => it.trim()),
        () => [...askable].map((it) => this.#prefix + it), // it may name any member
      );
      for (const line of lines.filter((it) => it.startsWith(this.#prefix))) {
        const member = line.slice(this.#prefix.length);
        if (discover || askable.size > 1 || askable.has(member)) this.members.add(member);
      }
    }
  }

  /** Notes a member. It is on the disk before the client acts on its word. */
  add(member: string): void {
    if (this.members.has(member)) return;
    this.members.add(member);
    const problems = [];
    for (const path of this.#files) {
      try {
        // The last line may be torn.
        appendFileSync(path, `\n${this.#prefix}${member}\n`, { flush: true });
      } catch (error) {
        problems.push(`cannot write ${path}: ${(error as Error).message}`);
      }
    }
    const isUnsaved = problems.length > 0 && problems.length === this.#files.size;
    if (isUnsaved && this.#warns && this.nodes.all.some((node) => !node.isOwn)) {
      this.#warns = false;
      warn(`${problems[0]}. ${UNSAVED}`);
    }
  }
}
