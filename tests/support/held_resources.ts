/**
 * Lists what a node holds for its requests. An idle node holds none of it.
 *
 * The product keeps no list of cursors and block pins, so this module wraps the methods that open and release them.
 * Its maps are weak: a killed node is collected with everything that it held.
 *
 * @module
 */
import { connectionOwner } from "../../server/requests/exchange/open_memory.ts";
import type { WorkerContext } from "../../server/requests/context/context.ts";
import type { TimeLimited } from "../../server/requests/exchange/timeouts.ts";
import type { Node } from "../../server/node/node.ts";
import { RequestPipeline } from "../../server/requests/pipeline/serve.ts";
import { BlockLoads, type PinnableTable } from "../../storage/cache/block_loads.ts";
import type { ReadPolicy } from "../../storage/cache/read_policy.ts";
import { Engine } from "../../storage/engine.ts";
import { sumBy } from "../../storage/env/mod.ts";
import { VisibleCursor } from "../../storage/reads/visible_cursor.ts";

export type Pipeline = RequestPipeline<WorkerContext>;

const timedWork: Readonly<Record<TimeLimited["kind"], string>> = {
  "body": "unfinished request bodies",
  "answer": "unread responses",
  "passed body": "forwarded bodies",
  "passed stream": "forwarded streams",
  "cursor": "list cursor leases",
  "stream": "streams",
  "watch": "watches",
};

/** Resources that are counted for an owner until their release. */
class Ledger<Owner extends object> {
  readonly #counts = new WeakMap<Owner, number>();
  readonly #owners = new WeakMap<object, Owner>();

  add(resource: object, owner: Owner): void {
    this.#owners.set(resource, owner);
    this.#counts.set(owner, this.countOf(owner) + 1);
  }

  /** Does nothing the second time. */
  remove(resource: object): void {
    const owner = this.#owners.get(resource);
    this.#owners.delete(resource);
    if (owner !== undefined) this.#counts.set(owner, this.countOf(owner) - 1);
  }

  countOf(owner: Owner): number {
    return this.#counts.get(owner) ?? 0;
  }
}

const cursors: Ledger<Engine> = trackCursors();
/** The tables of a node share one read policy. */
const blockPins: Ledger<ReadPolicy> = trackBlockPins();
/** By their database. */
const pipelines: WeakMap<object, Set<Pipeline>> = trackPipelines();

/** Functions that are called before the first request of each pipeline. */
export const pipelineObservers: Set<(pipeline: Pipeline) => void> = new Set();

/** Describes the memory, slots and streams in use. Memory and most slots include those of HTTP workers. */
export function heldByPipeline(pipeline: Pipeline): string[] {
  const kinds = Object.keys(timedWork) as TimeLimited["kind"][];
  return describe([
    ["requests in flight", pipeline.inWorkCount],
    ["entries in the list of running requests", pipeline.running.inFlightCount],
    ["requests in admission queues", pipeline.admission.queued().queuedCount],
    ["request slots", pipeline.places.used],
    ["stream slots", pipeline.streams.used],
    ["watch slots", pipeline.watches.used],
    ["list cursor slots", pipeline.cursors.used],
    ...kinds.map((kind): Count => [timedWork[kind], pipeline.timeouts.countOf(kind)]),
    // A client may keep an idle connection.
    ...Object.entries(pipeline.memory).map(([name, { usedBytes, reserved }]): Count => [
      `bytes in the pool ${name}`,
      usedBytes - reserved.usedBy(connectionOwner),
    ]),
  ]);
}

/**
 * Describes the pins, cursors and other resources of a node that do not survive a restart.
 *
 * @param replicas For a node that has closed them since.
 */
export function heldByNode(
  { parts }: Node,
  { trees, shards }: Pick<Node["parts"], "trees" | "shards"> = parts,
): string[] {
  const snapshots = trees.flatMap((tree) => tree.holders());
  return describe([
    ...snapshots.map(({ kind, owner }): Count => [`snapshot of ${kind} (${owner})`, 1]),
    ["storage cursors", sumBy(trees, (tree) => cursors.countOf(tree))],
    ["block pins", trees.length === 0 ? 0 : blockPins.countOf(trees[0].readPolicy)],
    ["commands in lock queues", sumBy(shards, ({ leader }) => leader.lockWaiterCount)],
    ["bytes for forwarded requests", parts.calls.budget?.usedBytes ?? 0],
  ]);
}

/** Describes everything that a running node holds. That includes its locks, which a stopped node keeps on disk. */
export function heldByRunningNode(node: Node): string[] {
  const { shards, router } = node.parts;
  return [
    ...[...pipelines.get(node.database) ?? []].flatMap(heldByPipeline),
    ...heldByNode(node),
    ...describe([
      ["watches of the database", router.watches.statistics().watchCount],
      ["transactions with locks", sumBy(shards, ({ replica }) => replica.locks.size)],
      ["locked keys", sumBy(shards, ({ replica }) => replica.locks.keyCount)],
    ]),
  ];
}

type Count = readonly [name: string, count: number];

function describe(counts: readonly Count[]): string[] {
  return counts.filter(([, count]) => count !== 0).map(([name, count]) => `${count} ${name}`);
}

function trackPipelines(): WeakMap<object, Set<Pipeline>> {
  const byDatabase = new WeakMap<object, Set<Pipeline>>();
  const { serve } = RequestPipeline.prototype;
  RequestPipeline.prototype.serve = function (this: Pipeline, ...given): ReturnType<typeof serve> {
    const known = byDatabase.getOrInsertComputed(this.context.database, () => new Set());
    if (!known.has(this)) pipelineObservers.forEach((observe) => observe(this));
    known.add(this);
    return serve.apply(this, given);
  };
  return byDatabase;
}

function trackCursors(): Ledger<Engine> {
  const ledger = new Ledger<Engine>();
  const { cursor } = Engine.prototype;
  const { close } = VisibleCursor.prototype;
  Engine.prototype.cursor = function (range): VisibleCursor {
    const opened = cursor.call(this, range);
    ledger.add(opened, this);
    return opened;
  };
  VisibleCursor.prototype.close = function (): void {
    ledger.remove(this);
    close.call(this);
  };
  return ledger;
}

function trackBlockPins(): Ledger<ReadPolicy> {
  const ledger = new Ledger<ReadPolicy>();
  const { start, unpin } = BlockLoads.prototype;
  BlockLoads.prototype.start = function (table, first, end): ReturnType<typeof start> {
    const pins = start.call(this, table, first, end);
    const { policy } = table as PinnableTable;
    if (policy !== undefined) pins.forEach((pin) => ledger.add(pin, policy));
    return pins;
  };
  BlockLoads.prototype.unpin = function (pin): void {
    unpin.call(this, pin);
    if (pin.holderCount === 0) ledger.remove(pin);
  };
  return ledger;
}
