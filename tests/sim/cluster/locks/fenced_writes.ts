/**
 * Fenced writes by the current and former holders of one lock, or of leases, and their checks (LCK-3).
 *
 *  1. At the version of a committed write, the claimed key has the writer's value.
 *  2. A write is not refused while its holder believes in its claim and the key has its value.
 *
 * Only the second depends on clocks. The written keys are spread over the shards.
 *
 * @module
 */
import { AnkyloError, type Fence } from "../../../../client/mod.ts";
import type { ClientProcess } from "../client_process.ts";
import { ask, type ClusterStage, memberOf } from "../cluster_clients.ts";

/** A current or former holder. */
export interface FencedWriter {
  readonly process: ClientProcess;
  readonly fence: Fence;
  /** The key that is its own while it holds the lock or lease, and the value that only it writes. */
  readonly key: string;
  readonly value: string;
  /** Returns whether it still relies on its claim, and the clocks justify that. */
  isHealthy(): boolean;
}

/** Outcomes so far. */
export interface FencedCounts {
  committed: number;
  refused: number;
}

/** Failures that faults can cause. */
export const passingCodes: readonly string[] = ["unavailable", "unknown", "failed"];
const targetCount = 8;

/** The fenced writes of one workload. */
export class FencedWrites {
  readonly counts: FencedCounts = { committed: 0, refused: 0 };
  readonly #stage: ClusterStage;
  readonly #prefix: string;

  constructor(stage: ClusterStage, name: string) {
    this.#stage = stage;
    this.#prefix = `fenced/${name}/`;
  }

  /** Writes once, after a delay on the writer's clock, and checks the outcome. Never rejects. */
  async write(writer: FencedWriter, delayMs = 0): Promise<void> {
    const { random, notes } = this.#stage;
    const { process, fence, key, value } = writer;
    const target = this.#prefix + random.below(targetCount);
    try {
      const versionstamp = await process.run(async (db) => {
        await process.clock.sleep(delayMs);
        return await db.atomic().fence(fence).set(target, value).commit({ timeout: "1s" });
      });
      if (versionstamp !== undefined) await this.#checkCommit(writer, versionstamp);
    } catch (error) {
      const known = error instanceof AnkyloError ? error : undefined;
      if (known?.problem?.code === "lock_lost") return await this.#checkRefusal(writer);
      if (passingCodes.includes(known?.code ?? "")) return;
      notes.wrongs.push(`A write fenced by ${key} fails with ${error}`);
    }
  }

  async #checkCommit({ key, value }: FencedWriter, versionstamp: string): Promise<void> {
    this.counts.committed++;
    const found = await this.#read(key, parseInt(versionstamp.slice(0, 16), 16));
    if (found === undefined || found === value) return;
    const wrong = `"${value}" commits at ${versionstamp}, when ${key} is ${found ?? "gone"}`;
    this.#stage.notes.wrongs.push(wrong);
  }

  async #checkRefusal({ key, value, isHealthy }: FencedWriter): Promise<void> {
    this.counts.refused++;
    if (!isHealthy() || await this.#read(key) !== value) return;
    this.#stage.notes.wrongs.push(`A write of "${value}" is refused while it holds ${key}`);
  }

  /** Returns the text of a key; null if it is absent, and undefined if it cannot be read. */
  async #read(key: string, at?: number): Promise<string | null | undefined> {
    const member = memberOf(this.#stage);
    const read = member && await ask(
      this.#stage,
      member,
      (node) => node.database.get(key, { ...member.deadline(300), at }),
    );
    return read && (read.value === undefined ? null : new TextDecoder().decode(read.value.bytes));
  }
}
