/**
 * Writers that note which writes were acknowledged. Each owns its keys, so that after a crash a key holds
 * the last acknowledged value, or a later one whose outcome is not known.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { ServerProcess } from "../support/server_process.ts";

/** Arguments of a server that flushes and compacts after few writes. */
export const smallTree: readonly string[] = [
  ...["--memtable-size", "64KiB", "--memory-budget", "2MiB", "--block-size", "1KiB"],
];

/** Options of one run of the writers. */
export interface WritersOptions {
  /** Makes the keys differ from those of other rounds. */
  readonly round: number;
  readonly writerCount: number;
  readonly valueSizeBytes: number;
}

/** Writers and the answers they got. */
export class Writers {
  /** The values that each key may have, the acknowledged one first. Undefined stands for none. */
  readonly #keys = new Map<string, (string | undefined)[]>();
  /** Acknowledged writes, in the order of the answers. */
  readonly acknowledged: { readonly key: string; readonly value: string }[] = [];
  /** Statuses of all answers. */
  readonly statuses = new Set<number>();
  #isOver = false;

  /** Resolves after `count` more acknowledged writes, or once the disk is full. @throws if no writer is left. */
  async until(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count;
    while (this.acknowledged.length < wanted && !this.statuses.has(507)) {
      ok(!this.#isOver, "All writers have lost their connections");
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }

  /** Ends the writers after the requests that are under way. */
  end(): void {
    this.#isOver = true;
  }

  /** Writes until `end()`, or until the connections break. */
  async run(server: ServerProcess, options: WritersOptions): Promise<void> {
    const { round, writerCount, valueSizeBytes } = options;
    this.#isOver = false;
    const writers = Array.from({ length: writerCount }, async (_, writer) => {
      for (let count = 0; !this.#isOver; count++) {
        const key = `round/${round}/${writer}/${count % 7}`;
        const value = `${round} ${writer} ${count}`.padEnd(valueSizeBytes, "x");
        if (!await this.#write(server, key, value)) return;
      }
    });
    await Promise.all(writers);
    this.#isOver = true;
  }

  /** Reads every key back and compares. */
  async check(server: ServerProcess): Promise<void> {
    for (const [key, possible] of this.#keys) {
      const found = await get(server, key);
      ok(possible.includes(found), `${key} is ${found}, acknowledged was ${possible[0]}`);
      // A value that was read once must be there the next time too.
      this.#keys.set(key, [found]);
    }
  }

  /** @returns False if the connection broke. */
  async #write(server: ServerProcess, key: string, value: string): Promise<boolean> {
    const before = this.#keys.get(key) ?? [undefined];
    this.#keys.set(key, [...before, value]);
    let status: number;
    try {
      status = await put(server, key, value);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      return false;
    }
    this.statuses.add(status);
    if (status === 200) this.acknowledged.push({ key, value });
    // 504 leaves the outcome open; after every other refusal nothing was applied.
    if (status !== 504) this.#keys.set(key, status === 200 ? [value] : before);
    return true;
  }
}

/** Puts a value and returns the status. Rejects if the connection breaks. */
export async function put(server: ServerProcess, key: string, value: string): Promise<number> {
  const response = await fetch(`${server.url}/v1/kv/${key}`, { method: "PUT", body: value });
  await response.arrayBuffer();
  return response.status;
}

/** Returns a value; undefined if there is none. */
export async function get(server: ServerProcess, key: string): Promise<string | undefined> {
  const response = await fetch(`${server.url}/v1/kv/${key}`);
  const text = await response.text();
  if (response.status === 404) return undefined;
  ok(response.status === 200, `GET ${key} answered ${response.status}: ${text}`);
  return text;
}
