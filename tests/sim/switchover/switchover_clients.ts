/**
 * Clients that write to both clusters throughout a switchover, and the check of what they were told.
 *
 * A client of the primary repeats a request with its identity until the outcome is certain, so the surviving cluster
 * must have exactly the acknowledged writes.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../sharding/shard/api/database.ts";
import type { Mutation } from "../../../sharding/shard/commands/mutation.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { putText, transaction } from "../../support/sharding/entry_building.ts";
import type { Site, Sites } from "./sites.ts";

const writerCount = 4;
const counters = ["count/a", "count/b", "count/c"];
const encoder = new TextEncoder();

/** The load on both clusters. */
export class SwitchoverClients {
  readonly counts = { acknowledged: 0, refused: 0, successor: 0, renewed: 0 };
  readonly #sites: Sites;
  readonly #primary: Site;
  readonly #standby: Site;
  readonly #expected = new Map<string, string>();
  #running: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  #next = 0;

  constructor(sites: Sites, { primary, standby }: Record<"primary" | "standby", Site>) {
    this.#sites = sites;
    this.#primary = primary;
    this.#standby = standby;
  }

  /** Starts the clients. @param lease One of them renews it on the primary. */
  start(lease: string): void {
    const steps = [
      ...Array.from({ length: writerCount }, () => () => this.#write()),
      () => this.#probe(),
      () => this.#renew(lease),
    ];
    this.#running = Promise.all(steps.map(async (step) => {
      while (!this.#isStopped) {
        await step();
        await this.#sites.clock.sleep(1 + this.#sites.random.below(1_500));
      }
    }));
    this.#running.catch(() => {});
  }

  /** Stops once every request has a certain outcome. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Sends some writes at once, so that they are in flight at the next step. */
  burst(): void {
    if (this.#isStopped) return;
    const writes = Array.from({ length: 6 }, async () => {
      await this.#sites.clock.sleep(this.#sites.random.below(25));
      await this.#write();
    });
    this.#running = Promise.all([this.#running, ...writes]);
    this.#running.catch(() => {});
  }

  /** Checks that a cluster has exactly the writes that the primary has acknowledged. */
  async check(site: Site): Promise<void> {
    const found = await site.contents();
    for (const key of found.keys()) if (/^(probe|leased)\//.test(key)) found.delete(key);
    deepEqual(found, this.#expected, `The data of ${site.name} differs`);
  }

  async #write(): Promise<void> {
    const { random } = this.#sites;
    const number = this.#next++;
    const text = `{"id":${number}}`;
    const value = { bytes: encoder.encode(text), contentType: "application/json" };
    const kind = random.below(4);
    const keys = [[`a/${number}`], [`a/${number}`, `b/${number}`], [`user/${number}`], []][kind];
    const added = keys.length === 0 ? counters : [];
    const mutations = [
      ...keys.map((key): Mutation => ({ op: "set", key, value })),
      ...added.map((key): Mutation => ({ op: "add", key, operand: 1 })),
    ];
    const command: Command = keys.length === 1
      ? { kind: "put", key: keys[0], value }
      : transaction({ mutations });
    const request = { id: random.bytes(16), fingerprint: new Uint8Array(16) };
    for (;;) {
      try {
        const { outcome } = await this.#primary.call(({ database }, options) =>
          database.run(command, { ...options, request })
        );
        equal(outcome, "committed");
        break;
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
        if (error.code === "read_only") {
          ok(error.message.includes(`http://${this.#standby.name}`), error.message);
          return void this.counts.refused++;
        }
        await this.#sites.clock.sleep(200);
      }
    }
    this.counts.acknowledged++;
    for (const key of keys) this.#expected.set(key, text);
    for (const key of added) this.#expected.set(key, `${Number(this.#expected.get(key) ?? 0) + 1}`);
  }

  /** Writes to the standby, which must refuse until it is promoted. */
  async #probe(): Promise<void> {
    const command = putText(`probe/${this.#next++}`, "");
    const result = await this.#standby
      .call(({ database }, options) => database.run(command, options)).catch(unlessShardError);
    if (result?.outcome === "committed") this.counts.successor++;
  }

  async #renew(lease: string): Promise<void> {
    const wasPromoted = this.counts.successor > 0;
    const result = await this.#primary
      .call(({ database }, options) => database.lease({ op: "renew", lease, token: "" }, options))
      .catch(unlessShardError);
    if (result?.outcome !== "done") return;
    ok(!wasPromoted, "The old primary has renewed a lease after the promotion");
    this.counts.renewed++;
  }
}

function unlessShardError(error: unknown): undefined {
  if (error instanceof ShardError) return undefined;
  throw error;
}
