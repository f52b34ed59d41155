/**
 * Keys under `u/` with a unique field `v`: in one replica, and in clusters in virtual time.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { Command, CommandResult } from "../../../server/node/mod.ts";
import type { Mutation } from "../../../sharding/shard/commands/mutation.ts";
import { isBeingBuilt } from "../../../sharding/shard/model/declarations.ts";
import { claimantOf, type ClaimNote } from "../../../sharding/shard/model/claim_plan.ts";
import { claimsOf, ownerIn } from "../../../sharding/shard/indexes/claims.ts";
import { claimSpace, type DeclaredIndex, endOfPrefix } from "../../../storage/mod.ts";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { createIndex, transaction } from "./entry_building.ts";
import { IndexedShard } from "./indexed_shard.ts";
import { run } from "../../sharding/resharding/resharded_cluster.ts";

export const createUnique = createIndex("u/", "v", true);

/** Returns a value with the field. */
export function user(v: unknown, ttlMicros?: number) {
  const bytes = new TextEncoder().encode(JSON.stringify({ v }));
  return { bytes, contentType: "application/json", ttlMicros };
}

/** Returns the put of a key after `u/`. */
export function putUser(name: string, v: unknown, ttlMicros?: number) {
  return { kind: "put", key: `u/${name}`, value: user(v, ttlMicros) } as const;
}

/** Returns a transaction that sets keys after `u/`, and deletes those without a value. */
export function setUsers(values: Record<string, unknown>) {
  const mutations = Object.entries(values).map(([name, v]): Mutation =>
    v === undefined
      ? { op: "delete", key: `u/${name}` }
      : { op: "set", key: `u/${name}`, value: user(v) }
  );
  return transaction({ mutations });
}

/** Returns the key that a refusal names, or else the outcome. */
export function told(result: CommandResult): string {
  return result.outcome === "not_unique" ? result.key : result.outcome;
}

/** A replica without other shards. */
export class UniqueShard extends IndexedShard {
  /** Returns one with a whole index. */
  static whole(): UniqueShard {
    const shard = new UniqueShard();
    shard.run(createUnique);
    shard.step(shard.nextStep(1));
    const end = { prefix: "u/", fields: "v", indexVersion: shard.declared.version };
    shard.run({ kind: "declare", declaration: { action: "end_build", ...end } });
    return shard;
  }

  /** The keys that its claims name, sorted. */
  get owners(): string[] {
    const { store, lastVersion: version } = this.replica;
    const cursor = store.cursor({ start: claimSpace, end: endOfPrefix(claimSpace), version });
    const owners: string[] = [];
    for (; cursor.isValid; cursor.next()) {
      const bytes = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
      owners.push(ownerIn({ bytes, version: cursor.version }));
    }
    cursor.close();
    return owners.sort();
  }

  /** Returns a note for the first value that a key has now. */
  noteOf(role: ClaimNote["role"], key: string): ClaimNote {
    const { store, lastVersion } = this.replica;
    const [name] = claimsOf([this.declared], key, store.get(`k${key}`, lastVersion)?.bytes).keys();
    return { role, name, claimant: claimantOf(key) };
  }
}

/** Waits until the first index is whole or has failed. */
export async function builtIndex(cluster: ArchivedCluster): Promise<DeclaredIndex> {
  for (let count = 0; count < 600; count++) {
    const { node, soon, scheduler } = cluster.member();
    const { indexes: [index] } = await scheduler.until(node.database.catalog(soon));
    if (!isBeingBuilt(index)) return index;
    await cluster.run(50);
  }
  throw new Error("The build does not end");
}

/** Declares the index, and waits until it is whole. */
export async function buildUnique(cluster: ArchivedCluster): Promise<void> {
  await run(cluster, createUnique);
  equal((await builtIndex(cluster)).clash, undefined);
}

/** Runs commands one after the other, and compares what each is told. */
export async function expectAll(
  cluster: ArchivedCluster,
  steps: readonly (readonly [Command, string?])[],
): Promise<void> {
  for (const [place, [command, wanted = "committed"]] of steps.entries()) {
    equal(told(await run(cluster, command)), wanted, `step ${place}`);
  }
}

/** Checks that no node finds a fault. */
export async function checkClaims(cluster: ArchivedCluster): Promise<void> {
  for (const { node, scheduler } of cluster.members.values()) {
    deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  }
}
