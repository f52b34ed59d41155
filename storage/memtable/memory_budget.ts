/**
 * The memory budget that all memtables of the node share.
 *
 * Each tree reports the size of its memtables. When the sum is too large, the largest active memtable
 * is frozen. Frozen ones are already being flushed, so freezing more helps only while a good part of
 * the memory is not frozen. RocksDB's write buffer manager has the same rule.
 *
 * @module
 */
import { invariant, Semaphore } from "../env/mod.ts";
import { Lifecycle, type Signal } from "../model/lifecycle.ts";
import { DeadRangeBudget } from "../mvcc/dead_ranges.ts";
import { Workspace } from "./workspace.ts";

/** A backup or a full log flushes every tree, and each flush takes buffers and file descriptors. */
const flushCountMax = 16;

/** One tree's share of a {@linkcode MemoryBudget}. */
export interface MemoryShare {
  /** Reports the size of the tree's memtables. May call the `freeze` of any tree before it returns. */
  report(activeBytes: number, frozenBytes: number): void;
  leave(): void;
}

interface Member {
  readonly freeze: () => void;
  activeBytes: number;
  frozenBytes: number;
}

/** A budget of bytes. Shared by all trees of a node. */
export class MemoryBudget {
  capacityBytes: number;
  readonly flushes: Semaphore = new Semaphore(flushCountMax);
  readonly workspace: Workspace = new Workspace();
  readonly deadRanges: DeadRangeBudget = new DeadRangeBudget();
  /** The progress of any tree. Stalled writers wait for it, because their own tree may be idle. */
  readonly anyTree: Signal = new Lifecycle();
  readonly #members = new Set<Member>();
  #activeBytes = 0;
  #frozenBytes = 0;
  #isFreezing = false;

  /** @param capacityBytes At least 1. */
  constructor(capacityBytes: number) {
    invariant(capacityBytes >= 1, () => `A budget has at least one byte: ${capacityBytes}`);
    this.capacityBytes = capacityBytes;
  }

  get usedBytes(): number {
    return this.#activeBytes + this.#frozenBytes;
  }

  get treeCount(): number {
    return this.#members.size;
  }

  get frozenBytes(): number {
    return this.#frozenBytes;
  }

  /** Adds a tree. @param freeze Freezes its active memtable, and reports that through the share. */
  join(freeze: () => void): MemoryShare {
    const member: Member = { freeze, activeBytes: 0, frozenBytes: 0 };
    this.#members.add(member);
    return {
      report: (activeBytes, frozenBytes) => {
        invariant(this.#members.has(member), "A tree reports before it leaves");
        this.#set(member, activeBytes, frozenBytes);
        this.#freezeIfDue();
      },
      leave: () => {
        this.#set(member, 0, 0);
        this.#members.delete(member);
        this.anyTree.notify();
      },
    };
  }

  #set(member: Member, activeBytes: number, frozenBytes: number): void {
    this.#activeBytes += activeBytes - member.activeBytes;
    this.#frozenBytes += frozenBytes - member.frozenBytes;
    member.activeBytes = activeBytes;
    member.frozenBytes = frozenBytes;
  }

  /** Freezes the largest active memtable if need be. One is enough: the next report looks again. */
  #freezeIfDue(): void {
    const isDue = this.#activeBytes > this.capacityBytes * 7 / 8 ||
      (this.usedBytes > this.capacityBytes && this.#activeBytes > this.capacityBytes / 2);
    if (isDue) this.freezeLargest();
  }

  /** Freezes the largest active memtable. */
  freezeLargest(): void {
    if (this.#isFreezing) return;
    let largest: Member | undefined;
    for (const member of this.#members) {
      if (largest === undefined || member.activeBytes > largest.activeBytes) largest = member;
    }
    // The tree reports while it freezes.
    this.#isFreezing = true;
    try {
      largest?.freeze();
    } finally {
      this.#isFreezing = false;
    }
  }
}
