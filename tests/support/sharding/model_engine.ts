/**
 * A ReplicaEngine over a sorted list, for tests of what drives a tree.
 *
 * @module
 */
import type { ReplicaEngine } from "../../../sharding/shard/replica/replica.ts";
import {
  type AppliedState,
  dropsOf,
  type Horizons,
  type SnapshotHolder,
  type StorageError,
} from "../../../storage/mod.ts";
import { appliedNothing } from "../../../storage/mvcc/applied_state.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import type { HoldRequest, Snapshot } from "../../../storage/mvcc/snapshot.ts";
import { coveringRule, horizonOver, withCounts } from "../../../storage/mvcc/retention.ts";
import { checkFollows } from "../../../storage/mvcc/applied_state.ts";
import { SnapshotRegistry } from "../../../storage/mvcc/snapshot.ts";
import { ModelStore } from "./model_store.ts";

/** Snapshots of engines. The head of a snapshot is its place here. */
const taken: { readonly applied: AppliedState; readonly written: ModelStore["written"] }[] = [];

/** Keeps everything in memory; durable is what `flush` has seen. */
export class ModelEngine extends ModelStore implements ReplicaEngine {
  applied: AppliedState = appliedNothing;
  durableIndex = 0;
  durableHorizons: Horizons = noHorizons;
  /** Size of the tables, for upkeep. */
  tableSizeBytes = 0;
  /** Error of flushes and compactions, for upkeep. */
  failure: StorageError | undefined;
  /** Size of the memtable, for upkeep. */
  memtableSizeBytes = 0;
  /** Returns the bytes that VACUUM could free at horizons, for upkeep. */
  reclaimable: (horizons: Horizons) => number = () => 0;
  flushCount = 0;
  #snapshots = new SnapshotRegistry();

  commit(state: AppliedState): void {
    checkFollows(state, this.applied);
    this.horizons = withCounts(state.horizons, this.applied.horizons);
    this.applied = { ...state, horizons: this.horizons };
    this.drops = dropsOf(this.horizons);
    this.late = [];
  }

  suspend(): void {
    throw new Error("The model cannot hide an entry: use a real engine");
  }

  resume(): void {}

  isSpillDue(): boolean {
    return false;
  }

  spill(): Promise<void> {
    throw new Error("The model cannot spill an entry: use a real engine");
  }

  enterWorkspace(): undefined {}

  flushBacklog(): undefined {}

  applying<Result>(step: () => Result): Result {
    return step();
  }

  retract(): void {
    this.drops = dropsOf(this.applied.horizons);
    const { lastVersion } = this.applied;
    for (const [key, versions] of this.written) {
      const isLate = (at: number) =>
        this.late.some((late) => late.key === key && late.version === at);
      const kept = versions.filter(({ version }) => version <= lastVersion && !isLate(version));
      if (kept.length > 0) this.written.set(key, kept);
      else this.written.delete(key);
    }
  }

  hold(request: HoldRequest): Snapshot {
    const { range, readsChanges } = request;
    const isNarrow = range !== undefined && readsChanges !== true &&
      coveringRule(this.horizons, range) !== undefined;
    return this.#snapshots.hold(request, { heldSinceMs: 0, isNarrow });
  }

  reviewHolds(horizons: Horizons): void {
    this.#snapshots.review({
      horizonOver: ({ start, end }) => horizonOver(horizons, start, end),
      isCovered: (range) => coveringRule(horizons, range) !== undefined,
    });
  }

  endHold(id: number): boolean {
    return this.#snapshots.end(id);
  }

  holders(): SnapshotHolder[] {
    return this.#snapshots.holders();
  }

  oldestHeldVersion(): number | undefined {
    return this.#snapshots.oldestVersion();
  }

  oldestHeldVersionIn(prefix: string): number | undefined {
    return this.#snapshots.oldestVersionIn(prefix);
  }

  /** Forgets who holds what, as a process that ends does. */
  loseHolds(): void {
    this.#snapshots = new SnapshotRegistry();
  }

  reclaimableBytes(horizons: Horizons): number {
    return this.reclaimable(horizons);
  }

  /** Unlike a tree's it holds all that is applied, flushed or not. */
  snapshot(): ReturnType<ReplicaEngine["snapshot"]> {
    const { applied } = this;
    const written = new Map([...this.written].map(([key, versions]) => [key, [...versions]]));
    const head = Uint8Array.of(taken.push({ applied, written }) - 1);
    const { index, term } = applied;
    const read = () => new Uint8Array(0);
    const pathOf = () => "";
    const load = () => Promise.resolve(read());
    return {
      index,
      term,
      head,
      tables: [],
      parts: [],
      applied,
      read,
      load,
      pathOf,
      release: () => {},
    };
  }

  receive(head: Uint8Array): ReturnType<ReplicaEngine["receive"]> {
    const { applied, written } = taken[head[0]];
    return {
      received: [],
      applied,
      write: () => Promise.resolve(),
      abort: () => Promise.resolve(),
      install: () => {
        this.written.clear();
        for (const [key, versions] of written) this.written.set(key, [...versions]);
        this.applied = applied;
        this.horizons = applied.horizons;
        this.drops = dropsOf(applied.horizons);
        this.durableIndex = applied.index;
        this.durableHorizons = applied.horizons;
        for (const { id } of this.#snapshots.holders()) this.#snapshots.end(id);
        return Promise.resolve();
      },
    };
  }

  admission(): Promise<void> | undefined {
    return undefined;
  }

  flush(): Promise<void> {
    this.flushCount++;
    this.durableIndex = this.applied.index;
    this.durableHorizons = this.horizons;
    return Promise.resolve();
  }
}
