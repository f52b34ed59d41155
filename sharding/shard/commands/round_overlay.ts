/**
 * The view of a shard for the members of a round (`round.ts`): its tree, under the writes of the earlier members.
 *
 * Those writes are provisional, so the overlay records which of them a member has read. Where it cannot show a write
 * faithfully, it defers the member to the next round. Commands therefore need no knowledge of rounds.
 *
 * @module
 */
import { claimSpace } from "../../../storage/mod.ts";
import { type Links, mayHaveRecord } from "../conflicts/settings.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import type { ReadStore, ReplicaStore, StoreRange, StoreValue } from "../model/replica_store.ts";
import { neverExpires } from "./kind.ts";
import { type LockedKey, LockKind } from "./locks.ts";
import { decodeLeaseWrites } from "../model/lease.ts";

interface PendingWrite extends LockedKey {
  readonly member: number;
}

/** A store that never writes to the tree. */
export class RoundOverlay implements ReplicaStore {
  /** The earlier members whose writes the current one has read. */
  readonly needs = new Set<number>();
  /** Set if the evaluation of the current member must not be used. */
  isDeferred = false;
  readonly #store: ReadStore;
  readonly #links: Links | undefined;
  /** By tree key. */
  readonly #writes = new Map<string, PendingWrite>();

  constructor(store: ReadStore, links: Links | undefined) {
    this.#store = store;
    this.#links = links;
  }

  beginMember(): void {
    this.needs.clear();
    this.isDeferred = false;
  }

  /** Shows the writes of a member to the later ones. */
  add(member: number, keys: readonly LockedKey[]): void {
    for (const locked of keys) {
      if (locked.kind === LockKind.read) continue;
      const { key, kind, envelope } = locked;
      if (kind === LockKind.lease && envelope !== undefined) {
        const pending = { ...locked, member };
        for (const { entry } of decodeLeaseWrites(envelope)) this.#writes.set(entry, pending);
        continue;
      }
      this.#writes.set(kind === LockKind.claim ? claimSpace + key : treeKeyOf(key), {
        ...locked,
        member,
      });
    }
  }

  /** Returns whether the expiry of a key is provisional: it counts from the commit of an earlier member. */
  hasPendingExpiry(key: string): boolean {
    return this.#writes.get(treeKeyOf(key))?.kind === LockKind.setForTime;
  }

  /** A value that member `n` writes has the version `-1 - n`, which no check can match. */
  get(key: string, version: number): StoreValue | undefined {
    const write = this.#writes.get(key);
    if (write === undefined) return this.#store.get(key, version);
    if (!this.#isPredictable(write)) return void (this.isDeferred = true);
    this.needs.add(write.member);
    return write.envelope && { version: -1 - write.member, bytes: write.envelope };
  }

  entry(key: string, version: number): ReturnType<ReadStore["entry"]> {
    this.isDeferred ||= this.#writes.has(key);
    return this.#store.entry(key, version);
  }

  versions(key: string, from: number): ReturnType<ReadStore["versions"]> {
    this.isDeferred ||= this.#writes.has(key);
    return this.#store.versions(key, from);
  }

  cursor(range: StoreRange): ReturnType<ReadStore["cursor"]> {
    const { start, end } = range;
    this.isDeferred ||= this.#writes.keys().some((key) =>
      key >= start && (end === undefined || key < end)
    );
    return this.#store.cursor(range);
  }

  sizeOf(range: Parameters<ReadStore["sizeOf"]>[0]): ReturnType<ReadStore["sizeOf"]> {
    return this.#store.sizeOf(range);
  }

  write(): void {}

  writeLate(): void {}

  heedDrops(): void {}

  /** Returns whether the tree will have exactly this value once the write is settled. */
  #isPredictable({ key, kind, envelope, intent }: LockedKey): boolean {
    // A claim depends on its own version.
    if (kind === LockKind.claim) return false;
    // Its envelope holds several writes.
    if (kind === LockKind.lease) return false;
    const links = this.#links;
    if (links === undefined || !mayHaveRecord(links, key)) return true;
    // A linked key shows the merge of its writes. Only for exact additions is that known here.
    return links.isExact === true && intent?.kind === "sum" && envelope !== undefined &&
      neverExpires(envelope);
  }
}
