/**
 * A simulated cluster whose nodes are stopped under load, and a check of what its archives then restore.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { MemberRole } from "../../../sharding/cluster/state/member.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import type { Command } from "../../../sharding/shard/api/database.ts";
import { listTimelineRecords } from "../../../storage/archive/timeline.ts";
import { selectPendingLogs, withSelectedLogs } from "../../../storage/archive/pending_log.ts";
import { segmentsIn } from "../../../storage/archive/segment.ts";
import { restorableSpansOf } from "../../../storage/archive/restorable_spans.ts";
import { type LogFields, SystemClock } from "../../../storage/env/mod.ts";
import { foundersOf, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { restoredState } from "../../support/restored_state.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { TestStore } from "./archive_fixture.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** The shape of a cluster. */
export interface Layout {
  /** The founding data nodes. */
  readonly names: readonly string[];
  /** Members that join later. */
  readonly joiners?: Readonly<Record<string, { role?: MemberRole; machine?: string }>>;
  readonly shardCount?: number;
  readonly replicaCount?: number;
  readonly archiveCount?: number;
  /** The nodes that are configured with the archives; all by default. */
  readonly archiving?: readonly string[];
  /** The time that each upload takes. */
  readonly putMs?: number;
}

/** A line of a node's log. */
export interface LogLine {
  readonly node: string;
  readonly level: string;
  readonly event: string;
  readonly fields: LogFields;
}

/** The nodes, their archives and their clients. */
export class StoppingCluster {
  readonly world = simWorld();
  readonly clock = new SimClock(this.world.scheduler);
  readonly members = new Map<string, SimMember>();
  readonly stores = new Map<string, TestStore>();
  readonly lines: LogLine[] = [];
  /** The version of each acknowledged key. */
  readonly acknowledged = new Map<string, number>();
  readonly failures: string[] = [];
  readonly #layout: Layout;
  readonly #images = new Map<string, DiskImage>();
  readonly #writers = new Map<string, { isOver: boolean; done?: Promise<void> }>();
  #keyCount = 0;

  constructor(layout: Layout) {
    this.#layout = layout;
    for (let count = 1; count <= (layout.archiveCount ?? 1); count++) {
      const store = new TestStore();
      store.beforePut = () => this.clock.sleep(layout.putMs ?? 5);
      this.stores.set(`s3://backup-${count}`, store);
    }
  }

  /** Returns a cluster whose archives have their first full backup. */
  static async open(layout: Layout): Promise<StoppingCluster> {
    const cluster = new StoppingCluster(layout);
    await cluster.start();
    // The joiners have their roles by then.
    if (layout.joiners !== undefined) await cluster.run(5_000);
    if (layout.replicaCount !== undefined) await cluster.#place(layout.replicaCount);
    await cluster.protected();
    return cluster;
  }

  get names(): string[] {
    return [...this.#layout.names, ...Object.keys(this.#layout.joiners ?? {})];
  }

  /** The `archive_incomplete` lines of all nodes. */
  get complaints(): LogLine[] {
    return this.lines.filter(({ event }) => event === "archive_incomplete");
  }

  /** The `archive_unconfirmed` lines of all nodes. */
  get doubts(): LogLine[] {
    return this.lines.filter(({ event }) => event === "archive_unconfirmed");
  }

  get store(): TestStore {
    return [...this.stores.values()][0];
  }

  /** The node that works for the first archive. */
  get archiver(): string | undefined {
    const [target] = this.stores.keys();
    return [...this.members.values()].find(({ node }) => node.archives.status(target))?.name;
  }

  member(name: string): SimMember {
    const member = this.members.get(name);
    ok(member !== undefined, `${name} does not run`);
    return member;
  }

  run(durationMs: number): Promise<void> {
    return this.world.scheduler.run(durationMs);
  }

  async start(names: readonly string[] = this.names): Promise<void> {
    await this.world.scheduler.until(Promise.all(names.map((name) => this.#open(name))));
  }

  /** Waits until every archive can be restored up to the present, in one phase if that is given. */
  async protected(phase?: string): Promise<void> {
    const isProtected = (target: string): boolean =>
      this.members.values().some(({ node }) => {
        const status = node.archives.status(target);
        return status?.isProtected === true && status.phase === (phase ?? status.phase);
      });
    for (let count = 0; !this.stores.keys().every(isProtected); count++) {
      ok(count < 2_000, "The archives are never protected");
      await this.run(100);
    }
  }

  /** Writes through some nodes until each is stopped. Every third write is a transaction on two keys. */
  write(names: readonly string[] = [...this.members.keys()]): void {
    for (const name of names) {
      if (this.#writers.has(name)) continue;
      const writer: { isOver: boolean; done?: Promise<void> } = { isOver: false };
      this.#writers.set(name, writer);
      writer.done = this.#write(this.member(name), writer);
    }
  }

  /** Stops nodes, each after its delay, as a server does. Returns the longest time that one took to close. */
  async stop(delaysMs: Readonly<Record<string, number>>, archiveMs?: number): Promise<number> {
    const stops = Object.entries(delaysMs).map(async ([name, delayMs]) => {
      await this.clock.sleep(delayMs);
      const member = this.member(name);
      await this.#endWrites(name);
      const startMs = this.clock.monotonicMs();
      await member.node.close({ archiveMs });
      deepEqual(member.fatal, []);
      this.kill(name);
      return this.clock.monotonicMs() - startMs;
    });
    return Math.max(...await this.world.scheduler.until(Promise.all(stops)));
  }

  stopAll(): Promise<number> {
    return this.stop(Object.fromEntries(this.members.keys().map((name) => [name, 0])));
  }

  kill(name: string): void {
    this.#images.set(name, this.member(name).kill());
    this.members.delete(name);
    this.#writers.delete(name);
  }

  /** Returns the acknowledged keys that a restore of an archive's only timeline lacks. */
  async missingIn(stored: TestStore): Promise<string[]> {
    deepEqual((await selectPendingLogs(stored)).ambiguous, []);
    const store = await withSelectedLogs(stored);
    const timelines = await listTimelineRecords(store);
    equal(timelines.length, 1);
    const folder = `${timelines[0].name}/`;
    const segments = segmentsIn((await store.list(folder)).map(({ name }) => name));
    const to = restorableSpansOf(segments).at(-1)?.to ?? 0;
    const { values } = await restoredState({ store, folder, clock: new SystemClock() }, to);
    for (const key of values.keys()) {
      if (key.startsWith("left/")) ok(values.has(key.replace("left", "right")), `half of ${key}`);
      if (key.startsWith("right/")) ok(values.has(key.replace("right", "left")), `half of ${key}`);
    }
    return [...this.acknowledged].filter(([key, version]) => values.get(key)?.version !== version)
      .map(([key]) => key);
  }

  /** Checks that all archives restore every acknowledged write, and that no node has said otherwise. */
  async checkComplete(): Promise<void> {
    ok(this.acknowledged.size > 0, "Nothing was written");
    deepEqual(this.complaints, []);
    for (const store of this.stores.values()) deepEqual(await this.missingIn(store), []);
  }

  /** Waits until each shard is on its own nodes. An empty cluster does not place them. */
  async #place(replicaCount: number): Promise<void> {
    const [member] = this.members.values();
    for (let count = 0; count < 16; count++) await member.put(`first/${count}`, "value");
    for (let count = 0;; count++) {
      ok(count < 300, "The shards are never placed");
      await this.run(500);
      const shards = await this.world.scheduler.until(member.node.cluster.shards(member.soon));
      const isSettled = shards.every(({ job, replicas }) =>
        job === undefined && replicas.length === replicaCount &&
        replicas.every(({ move }) => move === undefined)
      );
      if (isSettled && this.members.values().every(({ node }) => shardProgress(node).length > 0)) {
        return;
      }
    }
  }

  async #endWrites(name: string): Promise<void> {
    const writer = this.#writers.get(name);
    if (writer === undefined) return;
    writer.isOver = true;
    // A server cuts off the requests that take too long.
    await Promise.race([writer.done, this.clock.sleep(20)]);
  }

  async #write({ node, clock }: SimMember, writer: { readonly isOver: boolean }): Promise<void> {
    while (!writer.isOver) {
      const number = ++this.#keyCount;
      const keys = number % 3 === 0 ? [`left/${number}`, `right/${number}`] : [`key/${number}`];
      const value = { bytes: new TextEncoder().encode("value"), contentType: "text/plain" };
      const command: Command = keys.length === 1
        ? { kind: "put", key: keys[0], value }
        : transaction({ mutations: keys.map((key) => ({ op: "set", key, value })) });
      try {
        const result = await node.database.run(command, {
          deadlineMs: clock.monotonicMs() + 3_000,
        });
        ok(result.outcome === "committed", result.outcome);
        for (const key of keys) this.acknowledged.set(key, result.version);
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
        if (!writer.isOver) this.failures.push(error.code);
      }
      await clock.sleep(1 + number % 23);
    }
  }

  async #open(name: string): Promise<void> {
    const { names, joiners, shardCount, replicaCount, archiving } = this.#layout;
    const flags = { keepMs: 1e9, keepFullCount: 1 };
    const archives = [...this.stores].map(([target, store]) => (
      { target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags }
    ));
    const joiner = joiners?.[name];
    const member = await SimMember.open(this.world, name, this.#images.get(name), {
      ...joiner === undefined
        ? { founders: foundersOf(names), shardCount, replicaCount }
        : { ...joiner, join: names[0] },
      archives: archiving?.includes(name) === false ? [] : archives,
      segmentSizeBytes: 262_144,
      logger: {
        log: (level, event, fields = {}) =>
          void this.lines.push({ node: name, level, event, fields }),
      },
    });
    this.members.set(name, member);
  }
}
