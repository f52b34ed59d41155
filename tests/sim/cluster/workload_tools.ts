/**
 * Helpers for the workloads of leases, locks and elections.
 *
 * @module
 */
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import { type ClusterStage, memberOf, sleep } from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** A view waits this long for members that do not respond. */
const viewMsMax = 50;

/** Returns a view of a stage with its own random stream. */
export function forkStage(stage: ClusterStage, name: string): ClusterStage {
  return Object.create(stage, { random: { value: stage.random.fork(name) } });
}

/** Draws an item; undefined if there is none. */
export function drawItem<Item>({ random }: ClusterStage, items: readonly Item[]): Item {
  return items[random.below(Math.max(1, items.length))];
}

/** Lets work run in the background. Its failure fails the run. */
export function inBackground({ notes }: ClusterStage, work: Promise<unknown>): void {
  work.catch((error) => notes.wrongs.push(String(error?.stack ?? error)));
}

/** Waits until a condition holds. Returns false if it does not within the limit. */
export async function waitUntil(
  stage: ClusterStage,
  isTrue: () => boolean | Promise<boolean>,
  limitMs: number,
): Promise<boolean> {
  const endMs = stage.scheduler.nowMs + limitMs;
  while (!await isTrue()) {
    if (stage.scheduler.nowMs >= endMs) return false;
    await sleep(stage, 250);
  }
  return true;
}

/**
 * Leadership transfers that a workload aims at its own requests. The nemesis rarely hits the few milliseconds that
 * matter. They never change the membership, and a run without faults has none.
 */
export class AimedTransfers {
  readonly #stage: ClusterStage;
  readonly #endMs: number;
  #leftCount: number;

  /**
   * Allows transfers for the duration of the run's faults.
   *
   * @param countMax A transfer gathers all leaders on one node, so it must not dominate the run.
   */
  constructor(stage: ClusterStage, countMax: number) {
    const { scheduler, kind } = this.#stage = stage;
    this.#endMs = scheduler.nowMs + kind.durationMs;
    this.#leftCount = kind.quietMsMax === Infinity ? 0 : countMax;
  }

  get isAvailable(): boolean {
    return this.#leftCount > 0 && this.#stage.scheduler.nowMs < this.#endMs;
  }

  /** Draws a voter that does not lead the shard of a key. */
  async drawTarget(key: string): Promise<SimMember | undefined> {
    const stage = this.#stage;
    const asked = this.isAvailable ? memberOf(stage) : undefined;
    const viewing = asked?.node?.cluster.view(asked.deadline(viewMsMax)).catch(() => undefined);
    const view = await Promise.race([viewing, sleep(stage, 4 * viewMsMax)]);
    const voters = view?.members.filter(({ state, isReserve }) => state === "voter" && !isReserve);
    const targets = stage.members().filter((member) =>
      voters?.some(({ name }) => name === member.name) && leadsShardOf(member, key) === false
    );
    return drawItem(stage, targets);
  }

  /** Starts a transfer to a member. */
  start(target: SimMember): void {
    if (!this.isAvailable) return;
    this.#leftCount--;
    target.node?.cluster.run({ kind: "transfer", to: target.name }, target.deadline(1_000))
      .catch(() => {});
  }
}

/** Tells whether a member leads the shard of a key; undefined if it runs no replica of it. */
export function leadsShardOf({ node }: SimMember, key: string): boolean | undefined {
  if (node?.cluster.holdsData !== true) return undefined;
  const { shardMap } = node.cluster;
  const id = shardMap.idOf(shardMap.shardOf(key));
  return shardProgress(node).find(({ groupId }) => shardIdOf(groupId) === id)?.isLeader;
}
