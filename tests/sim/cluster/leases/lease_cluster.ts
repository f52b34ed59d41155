/**
 * A simulated cluster with an HTTP client, for directed tests of leases.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { loadLimits } from "../../../../sharding/shard/commands/load.ts";
import { PlainCluster, type PlainLayout } from "../plain_cluster.ts";
import type { SimMember } from "../sim_member.ts";

/** A response. */
export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Awaited<ReturnType<Response["json"]>>;
}

/** Options of a request. */
export interface Sending {
  readonly body?: unknown;
  readonly headers?: Record<string, string>;
  /** The first running member by default. */
  readonly via?: SimMember;
}

/** Three nodes with data and four shards by default. */
export class LeaseCluster extends PlainCluster {
  /** Sent with every request. */
  headers: Record<string, string> = {};

  static async open(layout: Partial<PlainLayout> = {}): Promise<LeaseCluster> {
    const roles = ["data", "data", "data"] as const;
    const options = { log: { segmentSizeBytes: 33_554_432 } };
    const cluster = new LeaseCluster(1, { roles, shardCount: 4, options, ...layout });
    await cluster.settle();
    return cluster;
  }

  /** Sends a request without letting time pass. @param line Method and path after `/v1/`. */
  async send(line: string, { body, headers, via }: Sending = {}): Promise<Reply> {
    const [method, path] = line.split(" ");
    const door = (via ?? this.members.find(({ node }) => node !== undefined))?.door;
    if (door === undefined) throw new Error("No member is running");
    const response = await door(
      new Request(`http://localhost/v1/${path}`, {
        method,
        headers: { "content-type": "application/json", ...this.headers, ...headers },
        body: body === undefined ? undefined : JSON.stringify(body),
      }),
    );
    const text = await response.text();
    const isJson = response.headers.get("content-type")?.includes("json");
    const { status } = response;
    return { status, headers: response.headers, body: isJson ? JSON.parse(text) : text };
  }

  call(line: string, sending?: Sending): Promise<Reply> {
    return this.scheduler.until(this.send(line, sending), 60_000);
  }

  /** Returns the body of a response that must be a success. */
  async ok(line: string, body?: unknown, sending?: Sending): Promise<Reply["body"]> {
    const reply = await this.call(line, { ...sending, body });
    equal(reply.status >> 2, 50, `${line}: ${JSON.stringify(reply.body)}`);
    return reply.body;
  }

  /** Returns the status and the code of an error. */
  async refusal(line: string, body?: unknown, sending?: Sending): Promise<string> {
    const reply = await this.call(line, { ...sending, body });
    return `${reply.status} ${reply.body.code}`;
  }

  /** Grants a lease, and attaches keys to it. */
  async grant(ttl: string, keys: readonly string[] = []): Promise<string> {
    const { id: lease } = await this.ok("POST leases", { ttl });
    const mutations = keys.map((key) => ({ op: "set", key, value: 1, lease }));
    if (keys.length > 0) await this.ok("POST txn", { mutations });
    return lease;
  }

  /** Returns all keys. */
  async keys(): Promise<string[]> {
    const { entries } = await this.ok("GET kv?prefix=&limit=1000");
    return entries.map(({ key }: { key: string }) => key);
  }

  /** Returns the member that has the timers of the leases, if they are all in one shard. */
  get keeper(): SimMember {
    const found = this.members.find(({ node }) => node?.statistics().leases?.activeCount);
    if (found === undefined) throw new Error("No member has a lease");
    return found;
  }
}

/** Partitions a member from all others. */
export function isolate({ members, network }: PlainCluster, { address }: SimMember): void {
  for (const other of members) {
    network.cuts.add(`${address}>${other.address}`).add(`${other.address}>${address}`);
  }
}

/** Returns keys that are spread over the shards. */
export function keysOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${String(at).padStart(5, "0")}`);
}

/** Lowers the limit of a commit until the end of a scope. */
export function withLoadLimit(sizeBytesMax: number): Disposable {
  const before = { ...loadLimits };
  Object.assign(loadLimits, { sizeBytesMax });
  return { [Symbol.dispose]: () => void Object.assign(loadLimits, before) };
}

/** Checks the indexes, and returns the number of their entries. */
export async function checkedEntryCount(
  { scheduler, members: [{ node }] }: LeaseCluster,
): Promise<number> {
  ok(node !== undefined);
  const { faults, entryCount } = await scheduler.until(node.checkIndexes());
  deepEqual(faults, []);
  return entryCount;
}

/** Returns the number of commits in which some keys were last written. */
export async function deletionCommitCount(cluster: LeaseCluster, names: string[]): Promise<number> {
  const [member] = cluster.members;
  const histories = await cluster.scheduler.until(Promise.all(
    names.map((key) => member.node?.database.history(key, { ...member.deadline(5_000), limit: 1 })),
  ));
  return new Set(histories.map((one) => one?.versions[0].version)).size;
}
