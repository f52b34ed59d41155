/**
 * Draws the next horizons on the leader: the versions up to which VACUUM may drop old values.
 *
 * The log carries them to all replicas. They count on the leader as soon as they are drawn: it grants no
 * hold below them.
 *
 * Followers report their oldest hold with each answer to a heartbeat. A new leader draws nothing before it has
 * heard them (`consensus/group/notes.ts`). A hold that was just taken is not reported yet: so with followers,
 * or other shards, no horizon comes within a second of the present.
 *
 * Archives get the log a second or so later, or much later if their store is away. What they lack is kept.
 *
 * Invariant: a horizon never falls. It never passes the newest version, a hold of this node, a hold that
 * another node has reported, or what all archives have.
 *
 * @module
 */
import { invariant } from "../../../storage/env/mod.ts";
import {
  type Drop,
  type Engine,
  horizonOver,
  type Horizons,
  isErased,
  nextWatermark,
  withFloors,
} from "../../../storage/mod.ts";
import type { TreeRange } from "../model/key_codec.ts";
import { IdleSpans } from "./idle_spans.ts";
import type { ReplicaVersionSource } from "./replica_versions.ts";
import type { RuleHorizon } from "../model/retention_rules.ts";
import { withAdvancedRules } from "../model/retention_rules.ts";

/** Dependencies of `HorizonDrawing`. */
export interface HorizonSources {
  readonly engine: Pick<Engine, "applied" | "oldestHeldVersion" | "oldestHeldVersionIn">;
  readonly versions: ReplicaVersionSource;
  /** Retention of keys without a rule. Read at each use, because it may change. */
  readonly retentionMicros: number;
  /** Returns the time since the retention was last known to be the cluster's. It counts from then. */
  unconfirmedMs?(): number;
  /** Returns the smallest version at which a transaction over several shards may still write. */
  oldestLocked?(): number;
  readonly archived?: ArchivedLog;
  readonly history?: KeptHistory;
  /** Returns the oldest version that any node holds in placed shards; `Infinity` if none does. */
  heldInCluster?(): number;
}

/** History that is kept beyond the retention period. */
export interface KeptHistory {
  /** The watermark does not pass it; `Infinity` if none is kept. */
  version: number;
  /** True while it is kept because a member's retention is unknown. */
  isLimitUnknown?: boolean;
}

/** The version up to which an archive has the log, or the peer of a link. */
export interface ArchivePosition {
  readonly isLink?: boolean;
  readonly target: string;
  readonly position: number;
}

/** The log as far as it is archived. */
export interface ArchivedLog {
  /** All archives have all up to it; `Infinity` if there are none. */
  readonly version: number;
  readonly archives: readonly ArchivePosition[];
}

/** The log of a cluster without archives. */
export const nothingArchived: ArchivedLog = { version: Infinity, archives: [] };

/** Time within which a leader hears of a new hold on a follower, with room for some lost heartbeats. */
const untoldMicros = 1_000_000;

/** Draws the horizons of one group. */
export class HorizonDrawing {
  /** The oldest version held on a follower: 0 for none, `Infinity` without followers. */
  heldElsewhere = Infinity;
  readonly idleSpans: IdleSpans = new IdleSpans();
  readonly #sources: HorizonSources;
  readonly #engine: HorizonSources["engine"];
  readonly #versions: ReplicaVersionSource;
  readonly #oldestLocked: () => number;
  readonly #archived: ArchivedLog;
  readonly #history: KeptHistory;
  readonly #heldInCluster: HorizonSources["heldInCluster"];
  #watermarkDrawn: number;
  /** Horizons of rules that were drawn and may not be applied yet, by prefix. */
  readonly #rulesDrawn = new Map<string, number>();
  /** Likewise, floors. */
  #floorsDrawn: readonly Drop[] = [];

  constructor(sources: HorizonSources) {
    const { engine, versions, oldestLocked, archived } = sources;
    this.#oldestLocked = oldestLocked ?? (() => Infinity);
    this.#archived = archived ?? nothingArchived;
    this.#history = sources.history ?? { version: Infinity };
    this.#heldInCluster = sources.heldInCluster;
    this.#engine = engine;
    this.#versions = versions;
    this.#sources = sources;
    this.#watermarkDrawn = engine.applied.horizons.userVersion;
  }

  get retentionMicros(): number {
    return this.#sources.retentionMicros;
  }

  /** The horizon of keys without a rule, drawn or applied. */
  get watermark(): number {
    return Math.max(this.#watermarkDrawn, this.#engine.applied.horizons.userVersion);
  }

  /** All horizons, drawn or applied. */
  get horizons(): Horizons {
    const applied = { ...this.#engine.applied.horizons, userVersion: this.watermark };
    const advances = [...this.#rulesDrawn].map(([prefix, version]) => ({ prefix, version }));
    if (this.#floorsDrawn.length > 0) {
      this.#floorsDrawn = this.#floorsDrawn.filter((floor) =>
        !isErased(floor, this.#engine.applied.horizons)
      );
    }
    return withFloors(withAdvancedRules(applied, advances), this.#floorsDrawn);
  }

  /** Forgets horizons that are not applied, because the leader has changed. */
  reset(): void {
    this.#watermarkDrawn = this.#engine.applied.horizons.userVersion;
    this.#rulesDrawn.clear();
    this.#floorsDrawn = [];
    this.heldElsewhere = Infinity;
  }

  /** Returns the oldest version at which all keys of a range are readable. */
  oldestReadable({ start, end }: TreeRange): number {
    const { rules, floors } = this.#engine.applied.horizons;
    const isUniform = rules.length === 0 && floors === undefined && this.#floorsDrawn.length === 0;
    return isUniform ? this.watermark : horizonOver(this.horizons, start, end);
  }

  /** Draws the watermark for an entry whose first version is `base`. */
  drawWatermark(base: number): number {
    this.#watermarkDrawn = this.wantedWatermark(base);
    return this.#watermarkDrawn;
  }

  /** Returns the watermark that such an entry would get. */
  wantedWatermark(base: number): number {
    const { lastVersion } = this.#engine.applied;
    const ownHeldVersion = this.#engine.oldestHeldVersion();
    const oldestHeldVersion = Math.max(
      this.watermark,
      Math.min(ownHeldVersion ?? Infinity, this.#keptForOthers, this.#archived.version),
    );
    const { retentionMicros } = this;
    const unconfirmedMicros = Math.ceil((this.#sources.unconfirmedMs?.() ?? 0) * 1_000);
    const expired = this.idleSpans.floor(Math.max(0, base - retentionMicros - unconfirmedMicros));
    const drawn = nextWatermark({
      current: this.watermark,
      // The newest version can be held at any time, so the watermark stays at or below it.
      closedVersion: Math.min(
        Math.min(expired, lastVersion) + retentionMicros,
        this.#oldestLocked() - 1,
        this.#history.version + retentionMicros,
      ),
      retentionMicros,
      oldestHeldVersion,
    });
    invariant(
      ownHeldVersion === undefined || drawn <= ownHeldVersion,
      () => `The watermark ${drawn} passes a snapshot at ${ownHeldVersion}`,
    );
    return drawn;
  }

  /**
   * The oldest version that may be held on a follower, told or not; `Infinity` if there are neither followers nor
   * other shards. Who reads several shards takes a version, and holds it once all have closed it.
   */
  get #keptForOthers(): number {
    const { heldElsewhere } = this;
    if (heldElsewhere === Infinity && this.#versions.isShared !== true) return Infinity;
    const held = this.#heldInCluster?.() ?? Infinity;
    const untold = Math.min(this.#versions.now() - untoldMicros, held);
    return heldElsewhere === 0 ? untold : Math.min(heldElsewhere, untold);
  }

  /** Draws the horizons of the rules. */
  drawRuleHorizons(): RuleHorizon[] {
    // A horizon of a removed rule counts while it may be in the log: a new rule of this prefix would get it.
    const prefixes = new Set(this.#engine.applied.horizons.rules.map(({ prefix }) => prefix));
    for (const prefix of this.#rulesDrawn.keys()) {
      if (!prefixes.has(prefix)) this.#rulesDrawn.delete(prefix);
    }
    const drawn: RuleHorizon[] = [];
    for (const { prefix, version } of this.wantedRuleHorizons()) {
      this.#rulesDrawn.set(prefix, version);
      drawn.push({ prefix, version });
    }
    return drawn;
  }

  /** Draws a floor. Returns false if a pin, a lock, an archive or a link still needs an older version of its keys. */
  drawFloor(floor: Drop): boolean {
    if (floor.version > this.#limitOf(floor.prefix)) return false;
    this.#floorsDrawn = [...this.#floorsDrawn.filter((one) => one !== floor), floor];
    return true;
  }

  /** Returns the rules whose horizons can rise, with the new horizons. */
  wantedRuleHorizons(): RuleHorizon[] {
    const { rules } = this.#engine.applied.horizons;
    if (rules.length === 0) return [];
    const versionNow = this.#versions.now();
    const wanted: RuleHorizon[] = [];
    for (const rule of rules) {
      if (rule.isRetired) continue;
      const version = Math.min(
        this.idleSpans.floor(versionNow - (rule.retentionMicros ?? 0)),
        this.#limitOf(rule.pattern?.head ?? rule.prefix),
      );
      if (version > rule.version) wanted.push({ prefix: rule.prefix, version });
    }
    return wanted;
  }

  /** Returns the highest horizon that the tree keys under a prefix may get now. */
  #limitOf(prefix: string): number {
    return Math.min(
      // The newest version can be held at any time.
      this.#engine.applied.lastVersion,
      this.#oldestLocked() - 1,
      this.#engine.oldestHeldVersionIn(prefix) ?? Infinity,
      this.#keptForOthers,
      this.#archived.version,
    );
  }
}
