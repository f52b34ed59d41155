/**
 * The positions of links in the meta group. No horizon passes them (`cluster/archive_positions.ts`), so what a peer
 * lacks stays in the change records, whichever node works for links.
 *
 * A position that costs too much is **let go**. Its link goes on while VACUUM has not been there, and copies after.
 *
 * @module
 */
import type { Clock, Deadline } from "../../storage/env/mod.ts";
import { WrittenBytes, type WrittenSources } from "../backup/archiving/written_bytes.ts";
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import type { LinkPosition } from "../../sharding/cluster/state/meta_state.ts";
import { toShardError } from "../../sharding/shard/model/failures.ts";
import type { ReplicaView } from "../../sharding/shard/replica/replica_view.ts";
import type { MetaProposer } from "../../sharding/cluster/parts.ts";

/** Dependencies of {@linkcode LinkHolds}. */
export interface LinkHoldsConfig extends WrittenSources {
  readonly machine: Pick<MetaMachine, "state">;
  readonly control: MetaProposer;
  readonly replica: Pick<ReplicaView, "versionNow" | "watermark">;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Returns the free bytes of the data disk. */
  roomBytes(): number;
  /** Tells whether the disk of any shard is full. */
  isFull(): boolean;
}

/** The version from which a link needs the log. */
export interface WantedHold {
  readonly name: string;
  /** The commit at this version stays too, so that it can be found. */
  readonly position: number;
  /** Set while a copy at this version makes progress. Then only the disk is a limit. */
  readonly isCopy?: boolean;
  /** Set while the link runs. Then its peer is not away, though the position is some seconds old. */
  readonly isRunning?: boolean;
}

/** The most that is held for one link. */
export interface HoldLimits {
  readonly logSizeBytesMax: number;
  readonly awayMs: number;
}

const commitMs = 10_000;
/** So little is worth no copy, however full the disk is. */
const sizeBytesMin = 67_108_864;
/** Time for which a position may stand still while a disk is full. */
const fullMicros = 60_000_000;
/** After so long without a call, another node has worked for links. */
const restMs = 30_000;

/** Keeps the positions, on the node that works for links. */
export class LinkHolds {
  readonly #config: LinkHoldsConfig;
  /** The bytes since this node began, and the positions as it found them. */
  #shift: { readonly written: WrittenBytes; readonly found: readonly LinkPosition[] } | undefined;
  #calledAtMs = -Infinity;
  #committedAtMs = -Infinity;

  constructor(config: LinkHoldsConfig) {
    this.#config = config;
  }

  /**
   * Holds these positions and no others. To be called about each second, and before a new position is relied on.
   * One that is new, lower or gone is committed at once; one that has risen, within 10 s.
   *
   * @returns The reasons for those that are let go, by name. @throws {ShardError}
   */
  async keep(
    wanted: readonly WantedHold[],
    options: HoldLimits & Deadline,
  ): Promise<ReadonlyMap<string, string>> {
    const { machine, control, clock } = this.#config;
    const { links: before = [] } = machine.state;
    const nowMs = clock.monotonicMs();
    if (this.#shift === undefined || nowMs - this.#calledAtMs > restMs) {
      this.#shift = { written: new WrittenBytes(this.#config), found: before };
    }
    this.#calledAtMs = nowMs;
    const { written, found } = this.#shift;
    written.sample();
    const reasons = new Map<string, string>();
    const positions: LinkPosition[] = [];
    for (const hold of wanted) {
      const one = { target: hold.name, position: Math.max(0, hold.position - 1) };
      const earlier = found.find((old) =>
        old.target === one.target && old.position === one.position
      );
      const sizeBytes = written.since(hold.position) + (earlier?.sizeBytes ?? 0);
      const reason = this.#excess({ ...hold, sizeBytes }, options);
      if (reason === undefined) positions.push({ ...one, sizeBytes });
      else reasons.set(hold.name, reason);
    }
    const everyOld = (test: (old: LinkPosition, one: LinkPosition) => boolean) =>
      before.length === positions.length &&
      positions.every((one) => before.some((old) => old.target === one.target && test(old, one)));
    const isEnough = nowMs - this.#committedAtMs < commitMs
      ? everyOld((old, one) => old.position <= one.position)
      : everyOld((old, one) =>
        old.position === one.position &&
        one.sizeBytes - old.sizeBytes < options.logSizeBytesMax / 64
      );
    if (isEnough) return reasons;
    await control.propose({ kind: "links", positions }, options).catch((error) => {
      throw toShardError(error);
    });
    this.#committedAtMs = nowMs;
    return reasons;
  }

  /** Says why a position costs too much; undefined if it does not. */
  #excess(
    { position, isCopy, isRunning, sizeBytes }: WantedHold & { readonly sizeBytes: number },
    { logSizeBytesMax, awayMs }: HoldLimits,
  ): string | undefined {
    const { replica, roomBytes, isFull } = this.#config;
    const ageMicros = replica.versionNow - position;
    const size = `the backlog reached ${Math.round(sizeBytes / 1_048_576)} MiB`;
    if (ageMicros >= fullMicros && isFull()) return "the data disk is full";
    if (sizeBytes > sizeBytesMin && sizeBytes > roomBytes()) {
      return `${size}, which is too much for the free disk space`;
    }
    // Also if VACUUM was quicker than this: then it stops, and the next attempt finds its version.
    if (isCopy) return undefined;
    if (sizeBytes > logSizeBytesMax) return size;
    if (!isRunning && ageMicros > awayMs * 1_000) {
      return "the peer has been unreachable for too long";
    }
    return position < replica.watermark ? "VACUUM has already removed those versions" : undefined;
  }
}
