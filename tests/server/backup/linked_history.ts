/**
 * A random history of linked keys, and a look at all that a node holds of them.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { groupDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import type { Node } from "../../../server/node/node.ts";
import type { Command } from "../../../sharding/shard/commands/command.ts";
import {
  type Links,
  type LinkSettings,
  linksOf,
} from "../../../sharding/shard/conflicts/settings.ts";
import { encodeHead, expiryFlag } from "../../../sharding/shard/model/value.ts";
import {
  ByteWriter,
  type Disk,
  SeededRandom,
  silentLogger,
  SystemClock,
} from "../../../storage/env/mod.ts";
import {
  BlockCache,
  Engine,
  linkedKeyOf,
  MemoryBudget,
  StorageError,
  treeOptions,
} from "../../../storage/mod.ts";
import { filesOf } from "../../compat/write_folder.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { putJson, putText, transaction } from "../../support/sharding/entry_building.ts";
import { commit } from "../../sharding/router/placed_cluster.ts";
import { dataDirectory } from "../../support/sharding/test_node.ts";
import type { ArchivedCluster } from "./archive_fixture.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** The settings with which a history begins. */
export const settings: LinkSettings = {
  name: "east",
  pasts: [{ identity: 5, after: 0 }],
  correctionMicros: 0,
  prefixes: ["l/"],
  formerPrefixes: [],
  policies: [{ prefix: "l/", kind: "both", keepMicros: 1, rank: 1, identity: 5 }],
};

/** Returns the command that declares them, with some changes. */
export function setLinks(before = 0, changed: Partial<LinkSettings> = {}): Command {
  const text = JSON.stringify({ ...settings, ...changed });
  return {
    kind: "declare",
    declaration: { action: "set_links", prefix: "", before, settings: text },
  };
}

/** Writes keys, and joins those of another cluster. */
export class LinkedHistory {
  /** Those of all commits. */
  readonly versions: number[] = [];
  readonly #cluster: ArchivedCluster;
  readonly #random: SeededRandom;
  #stateVersion = 0;

  private constructor(cluster: ArchivedCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = new SeededRandom(seed);
  }

  static async begin(cluster: ArchivedCluster, seed: number): Promise<LinkedHistory> {
    const history = new LinkedHistory(cluster, seed);
    await history.run(setLinks());
    await history.run(putText("l/0", "wins"));
    await history.#join(["l/0"], 1);
    await history.run(putJson("l/hour", 1, 3_600_000_000));
    await history.run(putJson("hour", 1, 3_600_000_000));
    return history;
  }

  get last(): number {
    return this.versions[this.versions.length - 1];
  }

  /** Takes some random steps. */
  async go(count: number): Promise<void> {
    const below = (end: number) => this.#random.below(end);
    for (let left = count; left > 0; left--) {
      const key = `l/${below(6)}`;
      const mutations = ["l/n", "l/m"].map((key) => ({ op: "add", key, operand: 1 } as const));
      const kind = below(8);
      if (kind < 3) await this.#join([key, `l/${6 + below(6)}`], below(2) * this.last + 1);
      else if (kind < 4) await this.run({ kind: "delete", key });
      else if (kind < 6) await this.run(transaction({ mutations }));
      else await this.run(putJson(key, left, kind < 7 ? undefined : 1_500_000));
      if (below(6) === 0) await this.#cluster.run(1_100);
    }
  }

  async run(command: Command): Promise<number> {
    this.versions.push(await commit(this.#cluster, command));
    return this.last;
  }

  /** Joins writes that replace the earlier ones of their cluster. They are too large to stand in a record. */
  async #join(keys: readonly string[], rank: number): Promise<void> {
    const version = this.versions.length;
    const out = new ByteWriter();
    encodeHead(out, { contentType: "text/plain" });
    out.latin1(`${version} `.repeat(100));
    const name = { identity: 9, version, isAmount: false };
    const fresh = [{ ...name, kind: "value", rank, envelope: out.copy() } as const];
    const offer = { known: [], fresh, seen: new Map([[9, version]]), isTold: false };
    this.#stateVersion = await this.run({
      kind: "link",
      settingsVersion: this.versions[0],
      states: [{ name: "known", before: this.#stateVersion, bytes: Uint8Array.of(0xff, version) }],
      changes: keys.map((key) => [key, offer]),
    });
  }
}

/** A copy of the trees of a node. */
export class Trees {
  readonly #engines: Engine[] = [];
  #links: Links | undefined;

  /** The node has flushed. */
  static async of({ node, disk }: { readonly node: Node; readonly disk: Disk }): Promise<Trees> {
    const trees = new Trees();
    const copy = new MemoryDisk();
    for (const { groupId } of shardProgress(node)) {
      const directory = groupDirectory(dataDirectory, groupId);
      copy.createDirectory(directory);
      for (const [path, text] of Object.entries(filesOf(disk, directory))) {
        const file = copy.open(path, "create");
        file.writeSync(Uint8Array.fromBase64(text), 0);
        file.close();
      }
      const engine = await Engine.open({
        ...{ disk: copy, clock: new SystemClock(), logger: silentLogger, directory },
        options: treeOptions({ table: { ...treeOptions().table, expiryFlag } }),
        memory: new MemoryBudget(1),
        blockCache: new BlockCache(0),
        executor: {
          run: () => Promise.reject(new StorageError("closed", "It only reads")),
          lift() {},
          close() {},
        },
        onFatal: () => {},
      });
      const links = linksOf(engine.applied.horizons.catalog, node.database.abandoned);
      if (trees.#engines.push(engine) > 1) deepEqual(links, trees.#links);
      trees.#links = links;
    }
    return trees;
  }

  /** The same in all shards. */
  get links(): Links | undefined {
    return this.#links;
  }

  /** Returns the user keys and entries of links at a version. Checks that each record lies beside its key. */
  at(version: number): string[] {
    const found: string[] = [];
    const shards = new Map<string, Engine>();
    for (const engine of this.#engines) {
      for (const [start, end] of ["kl", "mn"]) {
        const cursor = engine.cursor({ start, end, version });
        for (; cursor.isValid; cursor.next()) {
          const { key, source, valueStart, valueEnd } = cursor;
          found.push(`${key} ${cursor.version} ${source.subarray(valueStart, valueEnd).toHex()}`);
          const owner = start === "k" ? key.slice(1) : linkedKeyOf(key);
          ok((shards.get(owner) ?? engine) === engine, `${key} lies in another shard`);
          shards.set(owner, engine);
        }
        cursor.close();
      }
    }
    equal(new Set(found).size, found.length);
    return found.sort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const engine of this.#engines) await engine.close();
  }
}

/** Returns the trees of a node in virtual time. */
export async function treesOf(member: ReturnType<ArchivedCluster["member"]>): Promise<Trees> {
  await member.scheduler.until(member.node.flush());
  return await Trees.of(member);
}
