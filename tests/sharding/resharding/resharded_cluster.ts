/**
 * Nodes in virtual time whose shards a test splits and merges.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { AdminCommand, Command, CommandResult } from "../../../server/node/mod.ts";
import type { RequestIdentity } from "../../../sharding/shard/api/database.ts";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** Keys that lie in all shards. */
export const keys = Array.from({ length: 40 }, (_, at) => `key${String(at).padStart(2, "0")}`);

/** Returns a value that is a text. */
export function text(value: string, ttlMicros?: number) {
  return { bytes: new TextEncoder().encode(value), contentType: "text/plain", ttlMicros };
}

/** Returns the numbers of the shards by which a node serves. */
export function servingAt(cluster: ArchivedCluster, name = "a"): number[] {
  return shardProgress(cluster.member(name).node).map(({ groupId }) => groupId - 1);
}

/** Gives an order, once the members know each other. */
export async function order(cluster: ArchivedCluster, command: AdminCommand): Promise<void> {
  await cluster.run(1_500);
  const outcome = await [...cluster.members.values()][0].run(command);
  equal(outcome.isDone, true, JSON.stringify(outcome));
}

/** Splits or merges, and waits until all nodes that run serve by the new shards. */
export async function reshard(cluster: ArchivedCluster, command: AdminCommand): Promise<void> {
  const names = [...cluster.members.keys()];
  const before = String(servingAt(cluster, names[0]));
  await order(cluster, command);
  await cluster.until(() => names.every((name) => String(servingAt(cluster, name)) !== before));
}

/** Runs a command on the node `a`. */
export function run(
  cluster: ArchivedCluster,
  command: Command,
  request?: RequestIdentity,
): Promise<CommandResult> {
  const { node, soon } = cluster.member();
  return cluster.world.scheduler.until(node.database.run(command, { ...soon, request }));
}

/** Sets all keys to a text, in one transaction. @returns Its version. */
export async function setAll(cluster: ArchivedCluster, value: string): Promise<number> {
  const mutations = keys.map((key) => ({ op: "set" as const, key, value: text(value) }));
  const result = await run(cluster, transaction({ mutations }));
  if (result.outcome !== "committed") throw new Error(result.outcome);
  return result.version;
}

/** Returns all values that a node shows, as texts. */
export async function textsAt(
  cluster: ArchivedCluster,
  name = "a",
  at?: number,
): Promise<string[]> {
  const { node, soon } = cluster.member(name);
  const scanning = node.database.scan({}, { ...soon, at, limit: 1_000 });
  const { entries } = await cluster.world.scheduler.until(scanning);
  return entries.map(({ bytes }) => new TextDecoder().decode(bytes));
}

/** Returns a text once for each key. */
export function all(value: string): string[] {
  return keys.map(() => value);
}
