/**
 * A random history of writes, drops and declarations in a cluster with an archive, and what was true after each.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { Node } from "../../../server/node/node.ts";
import type { Command } from "../../../sharding/shard/commands/command.ts";
import type { Declaration } from "../../../sharding/shard/model/declarations.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { Catalog } from "../../../storage/mod.ts";
import { type ArchivedCluster, target } from "./archive_fixture.ts";

/** The truth from a version on. */
export interface Moment {
  readonly version: number;
  /** Each as `key value`, in order. */
  readonly keys: readonly string[];
  /** Each as `prefix fields`, in order. */
  readonly indexes: readonly string[];
  /** Each as `prefix unit keepMicros`, in order. */
  readonly rules: readonly string[];
}

/** No partition of these tests is as old. */
export const centuryMicros = 36_500 * 86_400_000_000;

const days = ["2026-11-01", "2026-11-02", "2026-11-03"];

/** Waits until a cluster has its first full backup. */
export async function protect(cluster: ArchivedCluster): Promise<ArchivedCluster> {
  const { name } = await cluster.shipping();
  await cluster.until(() => cluster.figures(name).isProtected);
  return cluster;
}

/** Changes a cluster, and keeps a model of it. */
export class DeclaredHistory {
  readonly moments: Moment[] = [];
  readonly #cluster: ArchivedCluster;
  readonly #random: SeededRandom;
  readonly #values = new Map<string, string>();
  readonly #indexes = new Set<string>();
  readonly #rules = new Map<string, string>();

  constructor(cluster: ArchivedCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = new SeededRandom(seed);
  }

  get last(): Moment {
    return this.moments[this.moments.length - 1];
  }

  /** Returns the truth at a version that is not before the first moment. */
  at(version: number): Moment {
    return this.moments[this.moments.findLastIndex((moment) => moment.version <= version)];
  }

  /** Takes some random steps. */
  async go(count: number): Promise<void> {
    const below = (end: number) => this.#random.below(end);
    for (let left = count; left > 0; left--) {
      const prefix = ["e/", "f/"][below(2)];
      const day = prefix + days[below(days.length)];
      const index = { prefix, fields: ["n", "list,n"][below(2)] };
      const kind = below(20);
      if (kind < 11) await this.put(`${day}/${below(4)}`, { n: below(3), list: [below(3), 7] });
      else if (kind < 12) await this.put(`${day}/${below(4)}`, undefined);
      else if (kind < 15) await this.declare({ action: "drop", prefix: day });
      else if (kind < 17 && this.#indexes.has(`${prefix} ${index.fields}`)) {
        await this.declare({ action: "drop_index", ...index });
      } else if (kind < 18) {
        await this.declare({ action: "create_index", ...index, isUnique: false });
      } else if (below(3) === 0) await this.declare({ action: "unset_partitions", prefix });
      else {
        const keepMicros = below(2) * centuryMicros;
        await this.declare({ action: "set_partitions", prefix, unit: "day", keepMicros });
      }
      if (below(6) === 0) await this.#cluster.run(1_100);
    }
  }

  /** Gives a key a value of JSON, or deletes it. Returns the version. */
  put(key: string, document: object | undefined): Promise<number> {
    if (document === undefined) {
      this.#values.delete(key);
      return this.#run({ kind: "delete", key });
    }
    const text = JSON.stringify(document);
    this.#values.set(key, text);
    const value = { bytes: new TextEncoder().encode(text), contentType: "application/json" };
    return this.#run({ kind: "put", key, value });
  }

  /** Returns the version. */
  declare(declaration: Declaration): Promise<number> {
    const { action, prefix } = declaration;
    if (action === "create_index") this.#indexes.add(`${prefix} ${declaration.fields}`);
    if (action === "drop_index") this.#indexes.delete(`${prefix} ${declaration.fields}`);
    if (action === "unset_partitions") this.#rules.delete(prefix);
    if (action === "set_partitions") {
      this.#rules.set(prefix, `${prefix} ${declaration.unit} ${declaration.keepMicros}`);
    }
    for (const key of this.#values.keys()) {
      if (action === "drop" && key.startsWith(prefix)) this.#values.delete(key);
    }
    return this.#run({ kind: "declare", declaration });
  }

  /** Has the archiver run a job, once the archive has everything. */
  async job(kind: Parameters<Node["archives"]["run"]>[1]): Promise<object> {
    const { node, scheduler, soon } = await this.#cluster.shipping();
    await scheduler.until(node.archives.archived(target, soon));
    return await scheduler.until(node.archives.run(target, kind), 200_000);
  }

  async #run(command: Command): Promise<number> {
    const { node, scheduler, soon } = this.#cluster.member();
    const result = await scheduler.until(node.database.run(command, soon));
    if (result.outcome !== "committed") throw new Error(`It came to ${result.outcome}`);
    this.moments.push({
      version: result.version,
      keys: [...this.#values].map(([key, text]) => `${key} ${text}`).sort(),
      indexes: [...this.#indexes].sort(),
      rules: [...this.#rules.values()].sort(),
    });
    return result.version;
  }
}

/** Returns the indexes and rules of a catalog as a moment has them. */
export function declaredIn({ indexes, partitionings }: Catalog): Pick<Moment, "indexes" | "rules"> {
  return {
    indexes: indexes.map(({ prefix, fields }) => `${prefix.slice(1)} ${fields}`).sort(),
    rules: partitionings.map((one) => `${one.prefix.slice(1)} ${one.unit} ${one.keepMicros}`),
  };
}

/** Returns a moment as a restore brings it back: its rules drop nothing. */
export function paused(moment: Moment): Moment {
  return { ...moment, rules: moment.rules.map((rule) => rule.replace(/\d+$/, "0")) };
}

/** Returns the keys of a node as a moment has them, and the version at which they were read. */
export async function keysOf(
  { database }: Node,
  at?: number,
): Promise<Pick<Moment, "keys" | "version">> {
  const { entries, version } = await database.scan({}, { deadlineMs: Infinity, limit: 1_000, at });
  return {
    keys: entries.map(({ key, bytes }) => `${key} ${new TextDecoder().decode(bytes)}`),
    version,
  };
}

/** Checks that a node has the keys and the catalog of a moment, and that its indexes are whole and right. */
export async function hasMoment(node: Node, moment: Moment, message?: string): Promise<void> {
  const options = { deadlineMs: Infinity };
  const catalog = await node.database.catalog(options);
  const { keys } = await keysOf(node);
  deepEqual({ version: moment.version, keys, ...declaredIn(catalog) }, moment, message);
  deepEqual(catalog.indexes.filter(({ wholeVersion }) => wholeVersion === 0), [], message);
  const { faults, entryCount } = await node.checkIndexes();
  deepEqual(faults, [], message);
  const isIndexed = (key: string) => moment.indexes.some((one) => one.startsWith(key.slice(0, 2)));
  equal(entryCount > 0, keys.some(isIndexed), message);
}
