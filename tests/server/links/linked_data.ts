/**
 * A cluster whose keys are linked, with a peer that is only made up: tests join its writes by hand.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import type { Command, Node } from "../../../server/node/mod.ts";
import type { LinkReads } from "../../../server/links/reads.ts";
import { Sweep, type SweepConfig } from "../../../server/links/sweep.ts";
import type { Offer } from "../../../sharding/shard/conflicts/rule.ts";
import type { LinkSettings } from "../../../sharding/shard/conflicts/settings.ts";
import { encodeHead } from "../../../sharding/shard/model/value.ts";
import { ByteWriter, type Clock, silentLogger } from "../../../storage/env/mod.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { text } from "../../sharding/resharding/resharded_cluster.ts";
import type { TestNode } from "../../support/sharding/test_node.ts";

export const own = 11;
export const peer = 22;
export const hourMs = 3_600_000;

/** Keys under `a/` and `b/` are linked. Lost writes stay for two hours. */
export const links: LinkSettings = {
  name: "here",
  pasts: [{ identity: own, after: 0 }],
  correctionMicros: 0,
  prefixes: ["a/", "b/"],
  formerPrefixes: [],
  policies: [{ prefix: "", kind: "last", keepMicros: 2_000 * hourMs, rank: 1, identity: own }],
};

/** Returns some keys, in order. */
export function keysOf(prefix: string, count: number, first = 0): string[] {
  return Array.from({ length: count }, (_, at) => prefix + String(first + at).padStart(6, "0"));
}

/** Returns a write of a peer that has met no other. With a small version it loses. */
export function offerOf(version: number, value = "theirs", identity = peer): Offer {
  const out = new ByteWriter(64);
  encodeHead(out, { contentType: "text/plain" });
  out.latin1(value);
  const name = { identity, version, isAmount: false };
  const fresh = [{ ...name, kind: "value", rank: version, envelope: out.view() }] as const;
  return { known: [], fresh, seen: new Map([[identity, version]]), isTold: false };
}

/** The commands of tests, on one node. */
export class LinkedData {
  settingsVersion = 0;
  readonly #host: { readonly node: Node; readonly clock: Clock };

  constructor(host: { readonly node: Node; readonly clock: Clock }) {
    this.#host = host;
  }

  static async open(host: Pick<TestNode, "node"> & { readonly clock: Clock }): Promise<LinkedData> {
    const data = new LinkedData(host);
    await data.declare(links);
    return data;
  }

  get reads(): LinkReads {
    return this.#host.node.linkData.reads;
  }

  get soon(): { deadlineMs: number } {
    return { deadlineMs: this.#host.clock.monotonicMs() + 60_000 };
  }

  present(): Promise<number> {
    return this.reads.present(this.soon);
  }

  async commit(command: Command): Promise<number> {
    const result = await this.#host.node.database.run(command, this.soon);
    equal(result.outcome, "committed");
    return result.outcome === "committed" ? result.version : 0;
  }

  async declare(settings: LinkSettings): Promise<number> {
    const change = { before: this.settingsVersion, settings: JSON.stringify(settings) };
    const declaration = { action: "set_links", prefix: "", ...change } as const;
    return this.settingsVersion = await this.commit({ kind: "declare", declaration });
  }

  set(keys: readonly string[], value = "ours", ttlMicros?: number): Promise<number> {
    const mutations = keys.map((key) => ({
      op: "set" as const,
      key,
      value: text(value, ttlMicros),
    }));
    return this.commit(transaction({ mutations }));
  }

  delete(keys: readonly string[]): Promise<number> {
    return this.commit(transaction({ mutations: keys.map((key) => ({ op: "delete", key })) }));
  }

  join(keys: readonly string[], offer: Offer): Promise<number> {
    const changes = keys.map((key) => [key, offer] as const);
    return this.commit({
      kind: "link",
      settingsVersion: this.settingsVersion,
      states: [],
      changes,
    });
  }

  /** Returns the keys that have any write, each with the number of its writes. */
  async writeCounts(withoutDead = false): Promise<Record<string, number>> {
    const bounds = { keyCountMax: Infinity, sizeBytesMax: Infinity };
    const question = { ranges: [{}], at: await this.present(), links, withoutDead, ...bounds };
    const { keys } = await this.reads.records(question, this.soon);
    return Object.fromEntries(keys.map(({ key, known }) => [key, known.length]));
  }

  /** Returns a sweep for which all have met everything, unless told otherwise. */
  sweep(given: Partial<SweepConfig> = {}): Sweep {
    const { node: { database }, clock } = this.#host;
    const met = new Map([[own, 2 ** 52], [peer, 2 ** 52]]);
    return new Sweep({
      ...{ reads: this.reads, database, clock, logger: silentLogger },
      ...{ met: () => met, awayMicros: () => Infinity, tell() {}, ...given },
    });
  }
}

/** Sweeps until nothing is due. */
export async function drain(sweep: Sweep): Promise<void> {
  for (let count = 0; await sweep.step(); count++) equal(count < 5_000, true, "It never ends");
}
