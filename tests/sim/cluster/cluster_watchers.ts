/**
 * Clients that watch a simulated cluster: each follows some keys through its life, and goes on at another
 * node where the one it asked is gone. What it is told must be in order, each event once; and of the
 * time that it covers nothing may be left out.
 *
 * @module
 */
import type { Watch } from "../../../server/node/mod.ts";
import { prefixRange, ShardError } from "../../../server/node/mod.ts";
import type { WatchRequest } from "../../../sharding/shard/api/database.ts";
import type { WatchedStretch } from "../shards/watch_order.ts";
import { type ClusterStage, memberOf } from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";

/** Texts by key of all that was told of one version. */
interface ToldCommit {
  readonly version: number;
  readonly lists: Record<string, string>;
}

/** A time that a watcher was told all of. */
interface Covered extends WatchedStretch {
  to: number;
  readonly commits: ToldCommit[];
}

/** Notes of one watcher. */
export interface WatcherNotes {
  /** Common beginning of the keys that it watches. */
  readonly prefix: string;
  /** Versions by key. */
  readonly told: Map<string, number>;
  readonly covered: Covered[];
  resumeCount: number;
  resetCount: number;
}

const lookMs = 200;
const pauseShare = 10;
const pauseMsMax = 1_500;
const decoder = new TextDecoder();

/** Watches until the stage is over. */
export async function runClusterWatcher(
  stage: ClusterStage,
  { name, prefix }: { readonly name: string; readonly prefix: string },
): Promise<WatcherNotes> {
  const notes: WatcherNotes = {
    prefix,
    told: new Map(),
    covered: [],
    resumeCount: 0,
    resetCount: 0,
  };
  let from: number | undefined;
  while (!stage.isOver) {
    await sleep(stage, 1 + stage.random.below(300));
    const member = memberOf(stage);
    const range = prefixRange(prefix);
    const watch = member && open(stage, member, { range, from, owner: name });
    if (member === undefined || watch === undefined) continue;
    const { version } = watch;
    if (from === undefined) notes.covered.push({ from: version, to: version, commits: [] });
    else notes.resumeCount++;
    from = await follow(stage, { member, watch, notes });
    watch.close();
  }
  return notes;
}

function open(
  stage: ClusterStage,
  { node }: SimMember,
  wanted: Pick<WatchRequest, "range" | "from" | "owner">,
): Watch | undefined {
  try {
    return node?.database.watch({ ...wanted, withPrevious: false, progressMs: 500 });
  } catch (error) {
    // A follower may not have come as far as another node had told of, or be partitioned.
    const codes = ["stopped", "overloaded", "version_to_come", "no_leader"];
    if (!(error instanceof ShardError && codes.includes(error.code))) {
      stage.notes.wrongs.push(`A watch is refused: ${error}`);
    }
    return undefined;
  }
}

/** Takes what a watch tells, for a while. @returns Where to go on; undefined behind a reset. */
async function follow(
  stage: ClusterStage,
  given: { member: SimMember; watch: Watch; notes: WatcherNotes },
): Promise<number | undefined> {
  const { member, watch, notes } = given;
  const { node } = member;
  const covered = notes.covered[notes.covered.length - 1];
  const batchCount = 5 + stage.random.below(100);
  for (let count = 0; count < batchCount && !stage.isOver; count++) {
    const batch = await nextOf(stage, watch, () => member.node !== node && !member.isPaused);
    if (batch === undefined) return covered.to;
    if (batch.kind === "reset") {
      notes.resetCount++;
      return undefined;
    }
    let commit: ToldCommit | undefined;
    for (const { key, version, value } of batch.kind === "events" ? batch.events : []) {
      if (version !== commit?.version) {
        // In order is once.
        if (version <= covered.to) {
          const what = `tells of ${version} after all up to ${covered.to}`;
          stage.notes.wrongs.push(`${member.name} ${what}`);
        }
        commit = { version, lists: {} };
        covered.commits.push(commit);
        covered.to = version;
      }
      commit.lists[key] = value === undefined ? "" : decoder.decode(value.bytes);
      notes.told.set(key, version);
    }
    if (watch.version < covered.to) {
      stage.notes.wrongs.push(`${member.name} tells of ${watch.version} behind ${covered.to}`);
    }
    covered.to = watch.version;
    // One that takes its time has others wait in its queue.
    if (stage.random.below(pauseShare) === 0) await sleep(stage, stage.random.below(pauseMsMax));
  }
  return covered.to;
}

/** Returns undefined where nothing more comes: the watch has ended, or the node is gone. */
async function nextOf(stage: ClusterStage, watch: Watch, isGone: () => boolean) {
  const next = watch.next().catch((error) => {
    if (!(error instanceof ShardError)) stage.notes.wrongs.push(`A watch fails: ${error}`);
    return undefined;
  });
  let isTold = false;
  const told = next.then(() => {
    isTold = true;
  });
  while (!isTold && !isGone() && !stage.isOver) await Promise.race([told, sleep(stage, lookMs)]);
  return isTold ? next : undefined;
}

/**
 * Holds what watchers of the set were told against what is there.
 *
 * @param versions The versions of all keys of the set, by key.
 * @returns How many events were missed by nobody. @throws where one was.
 */
export function judgeWatchers(
  watchers: readonly WatcherNotes[],
  versions: ReadonlyMap<string, number>,
): number {
  let eventCount = 0;
  for (const { told, covered } of watchers) {
    for (const [key, version] of versions) {
      const isCovered = covered.some(({ from, to }) => version > from && version <= to);
      if (!isCovered && !told.has(key)) continue;
      eventCount++;
      if (told.get(key) !== version) {
        throw new Error(`${key} of ${version} was told as ${told.get(key)}`);
      }
    }
  }
  return eventCount;
}

function sleep({ scheduler }: ClusterStage, durationMs: number): Promise<void> {
  return new Promise((resolve) => scheduler.after(durationMs, resolve));
}
