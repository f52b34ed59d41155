import { deepEqual, equal } from "node:assert/strict";
import type {
  CommandResult,
  NumberedOperation,
  RequestIdentity,
} from "../../../../sharding/shard/api/database.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { requestOfOperation } from "../../../../sharding/shard/model/request_memory.ts";
import { chooseNumberings } from "../../../../sharding/shard/writes/batch_numbering.ts";
import { recordKeyOf } from "../../../../sharding/shard/writes/recorded_results.ts";
import * as fc from "../../../support/fast_check.ts";

const request: RequestIdentity = {
  id: new Uint8Array(16).fill(7),
  fingerprint: new Uint8Array(16),
};
const committed: CommandResult = { outcome: "committed", version: 1, deletedCount: 0, reads: [] };

/** The records of a cluster, and how often each operation of one batch was applied. */
class Cluster {
  readonly applied: number[];
  readonly #fingerprints = new Map<string, string>();
  /** The key of each operation; empty for a refused one. */
  readonly #keys: readonly string[];

  constructor(keys: readonly string[]) {
    this.#keys = keys;
    this.applied = keys.map(() => 0);
  }

  /** Runs an attempt, which calls `reach` before each step. */
  async attempt(version: number, reach: (key: string) => Promise<unknown>): Promise<void> {
    const accepted = [...this.#keys.keys()].filter((at) => this.#keys[at] !== "");
    const numbered = (at: number, number: number): NumberedOperation => ({
      key: this.#keys[at],
      request: requestOfOperation(request, number),
    });
    const numberings = [accepted.map((at) => numbered(at, at)), accepted.map(numbered)] as const;
    const chosen = await chooseNumberings(numberings, {
      clock: { yield: () => Promise.resolve() },
      version,
      recall: (key, request) => reach(key).then(() => this.#recall({ key, request })),
      run: (command, request) => {
        const key = recordKeyOf(command);
        return reach(key).then(() => this.#record({ key, request }) ?? committed);
      },
    });
    for (const [index, choice] of chosen.entries()) {
      if (choice === undefined) continue;
      const operation = numberings[choice][index];
      await reach(operation.key);
      if (this.#record(operation) === undefined) this.applied[accepted[index]]++;
    }
  }

  #recall({ key, request: { id, fingerprint } }: NumberedOperation): CommandResult | undefined {
    const found = this.#fingerprints.get(key + id);
    if (found === undefined) return undefined;
    return found === `${fingerprint}` ? committed : { outcome: "request_mismatch" };
  }

  #record(operation: NumberedOperation): CommandResult | undefined {
    const { key, request: { id, fingerprint } } = operation;
    const result = this.#recall(operation);
    if (result === undefined) this.#fingerprints.set(key + id, `${fingerprint}`);
    return result;
  }
}

// Guarantee: REQ-2
Deno.test("attempts that are in flight while the version rises apply each operation once", () =>
  fc.assert(
    fc.property(
      fc.array(fc.constantFrom("", "a", "b"), { minLength: 2, maxLength: 6 }),
      fc.scheduler(),
      async (keys, scheduler) => {
        const cluster = new Cluster(keys);
        const reach = (): Promise<void> => scheduler.schedule(Promise.resolve());
        await scheduler.waitFor(
          Promise.all([19, 20, 19].map((version) => cluster.attempt(version, reach))),
        );
        await cluster.attempt(20, () => Promise.resolve());
        deepEqual(cluster.applied, keys.map((key) => key === "" ? 0 : 1));
      },
    ),
    { numRuns: 2_000 },
  ));

Deno.test("an unavailable shard holds up only the operations on its keys", async () => {
  const cluster = new Cluster(["", "a", "b"]);
  const withoutA = (key: string): Promise<void> =>
    key === "a" ? Promise.reject(new ShardError("no_leader", "No leader")) : Promise.resolve();
  await cluster.attempt(19, withoutA);
  equal(cluster.applied.join(), "0,0,1");
  await cluster.attempt(20, () => Promise.resolve());
  equal(cluster.applied.join(), "0,1,1");
});
