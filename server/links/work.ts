/**
 * All work for links, on the node that leads the first shard: a peer and a dialer for each link, the sweep, and an
 * upkeep each second. It ends with that leadership. Only its counters are lost then.
 *
 * @module
 */
import { type JobState, JobTracker, type Logger, type Random } from "../../storage/env/mod.ts";
import { eventOf } from "../backup/archive_event.ts";
import type { EventText } from "../../sharding/cluster/state/meta_state.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import type { Database } from "../../sharding/shard/api/database.ts";
import type { MergeRules } from "../../sharding/shard/conflicts/settings.ts";
import { pause } from "../../sharding/shard/model/pause.ts";
import type { ElectionSetting } from "../../consensus/definitions.ts";
import { Dialer, type DialerConfig } from "./dialer.ts";
import { type Exchanged, exchangedOneWay, metByAll, middleClock } from "./directory.ts";
import { type HeadOf, settleFirstCopy } from "./first_copy.ts";
import type { HoldLimits, LinkHolds } from "./holds.ts";
import { type Knowledge, seenOf } from "./knowledge.ts";
import { type LinkCaller, LinkError } from "./link_admin.ts";
import { mergeRulesOf, settleMergeRules } from "./merge_rules.ts";
import { Peer } from "./peer.ts";
import { settleTags, type TagsConfig } from "./session_tags.ts";
import { Setbacks } from "./setbacks.ts";
import { jsonOf } from "./shape.ts";
import { type Definition, States, type StatesConfig } from "./states.ts";
import { Sweep } from "./sweep.ts";

/** Dependencies of {@linkcode Work}. */
export interface WorkConfig extends StatesConfig, TagsConfig, ElectionSetting {
  /** Returns the current limits, which may be `Infinity`. */
  limits(): HoldLimits;
  readonly database: Pick<Database, "run" | "catalog" | "scan">;
  readonly holds: LinkHolds;
  readonly caller: LinkCaller;
  readonly random: Random;
  readonly clusterId: string;
  readonly logger: Logger;
  /** The size of the largest command. */
  readonly commandSizeBytesMax: number;
  /** The monotonic time at which this node was opened. */
  readonly startedMs: number;
  /** Returns names for the recoveries of this cluster. */
  recoveries(): readonly string[];
  /** Writes an event for operators, if the meta group takes it. */
  tell(event: EventText): void;
  /** Has the node wait for some work when it closes. Never rejects. */
  track(work: Promise<void>): Promise<void>;
}

/** A background job of links, its state, and the name of its link. */
export type LinkJob = readonly ["link_copy" | "link_upkeep" | "link_cleanup", JobState, string?];

interface Running {
  readonly peer: Peer;
  readonly dialer: Dialer;
  readonly ending: AbortController;
}

/** What the sweep may assume about the other clusters. */
interface Progress {
  /** The states that it was computed from. */
  readonly from: readonly unknown[];
  readonly metByAll: Knowledge;
  readonly oneWay: readonly Exchanged[];
}

const upkeepMs = 1_000;
/** Two clusters whose corrections are off in opposite ways still differ by less than a second. */
const skewMicros = 400_000;
const driftMicros = 100_000;
const removedCountMax = 128;

/** See the module. */
export class Work {
  readonly config: WorkConfig;
  readonly states: States;
  readonly setbacks: Setbacks;
  readonly sweep: Sweep;
  readonly #upkeep = new JobTracker();
  readonly #shared: DialerConfig;
  readonly #running = new Map<string, Running>();
  readonly #headOf: HeadOf = (name) => this.#running.get(name)?.peer.heard?.head;
  #known: Progress | undefined;
  #letGo: ReadonlyMap<string, string> = new Map();

  constructor(config: WorkConfig) {
    this.config = config;
    const states = this.states = new States(config);
    const setbacks = this.setbacks = new Setbacks({
      ...{ ...config, states },
      tell: (reason) => config.tell(eventOf("link", reason)),
    });
    this.sweep = new Sweep({
      ...config,
      met: (key) => seenOf(this.#progress.metByAll, key),
      awayMicros: (key) => this.#awayMicros(key),
    });
    this.#shared = {
      ...{ ...config, states, setbacks },
      headOf: this.#headOf,
      keepHolds: () => this.#keepHolds(),
      settle: () => this.settle(),
      tell: (kind, reason) => config.tell(eventOf(kind, reason)),
      forget: (link) => this.forget(link, link.peer.name),
      background: (work) => this.#background(work),
    };
    config.signal.addEventListener("abort", () => {
      for (const { ending } of this.#running.values()) ending.abort();
    });
    this.#background(this.#run());
  }

  /** A link that is down or lags shows that in its own state. */
  jobs(): LinkJob[] {
    const copies = [...this.#running].flatMap(([name, { peer }]): LinkJob[] => {
      if (this.states.find(name) === undefined || peer.status.state !== "copying") return [];
      const position = jsonOf([peer.copies, peer.counts.sentKeys, peer.counts.takenKeys]);
      return [["link_copy", { position }, name]];
    });
    return [["link_upkeep", this.#upkeep], ["link_cleanup", this.sweep.job], ...copies];
  }

  /** Returns the work for a link. @throws {LinkError} `not_found` */
  of(name: string): Running {
    if (this.states.find(name) === undefined) {
      throw new LinkError("not_found", `No link is named ${name}`);
    }
    let running = this.#running.get(name);
    if (running === undefined) {
      const peer = new Peer(name, this.#shared);
      const ending = new AbortController();
      if (this.config.signal.aborted) ending.abort();
      running = { peer, ending, dialer: new Dialer(peer, this.#shared, ending.signal) };
      this.#running.set(name, running);
      this.#background(running.dialer.run());
    }
    return running;
  }

  /** Removes a link, unless it was added again. Its knowledge and the records of its keys stay. */
  async forget({ id, peer }: Definition, by: string): Promise<void> {
    const { states } = this;
    await states.change(async () => {
      const link = states.find(peer.name);
      if (link?.id !== id || (link.peer.id !== peer.id && by === peer.name)) return;
      const { book } = states;
      const ids = [id, link.peer.id].filter(Boolean);
      const removedIds = [...book.removedIds, ...ids].slice(-removedCountMax);
      const links = book.links.filter((one) => one !== link);
      await states.commit({ book: { ...book, links, removedIds } });
      this.#shared.tell("link", `the link to ${peer.name} was removed on ${by}`);
    });
    await this.#background(this.settle().then(() => this.#keepHolds()));
  }

  /** Has the peer of a link send a head at once, if this side calls it and the last call succeeded. Never rejects. */
  async probe(name: string): Promise<void> {
    const running = this.#running.get(name);
    if (running && !running.peer.failure) await this.#background(running.dialer.probe());
  }

  /** Stores the result of a check, which is a problem of the cluster until a check finds no difference. */
  async noteDifferences(name: string, count: number): Promise<void> {
    const { states } = this;
    await states.change(async () => {
      const link = states.find(name);
      if (link === undefined || (link.differingCount ?? 0) === count) return;
      await states.commit({ book: states.with({ ...link, differingCount: count || undefined }) });
      this.#shared.tell("link", `a check of the link to ${name} found ${count} differing keys`);
    });
  }

  /** Brings the book, the directory and the settings up to date. @throws {ShardError} */
  settle(): Promise<void> {
    const { states } = this;
    return states.change(async () => {
      for (const [name, { ending }] of this.#running) {
        if (states.find(name) === undefined && this.#running.delete(name)) ending.abort();
      }
      if (states.links === undefined) return;
      await this.setbacks.noteRecoveries();
      await this.setbacks.noteStart();
      for (const link of states.book.links) await this.#note(link);
      await states.tidyTokens();
      await states.copyBook();
      const { rows, directory } = states;
      if (rows !== directory.rows) await states.commit({ directory: { ...directory, rows } });
      await settleTags(states, this.config);
      await settleMergeRules(states, this.config);
      const present = (): Promise<number> => this.config.reads.present(states.soon);
      await settleFirstCopy(states, { headOf: this.#headOf, present });
      const { correctionMicros: before, prefixes, isExact } = states.settings;
      // 35 years: whatever a peer says, a rank stays a safe integer.
      const middle = Math.max(-(2 ** 50), Math.min(middleClock(rows) ?? before, 2 ** 50));
      const isOff = Math.abs(middle - before) > skewMicros;
      // Writes are cheaper without a correction.
      const correctionMicros = !isOff ? before : Math.abs(middle) > driftMicros ? middle : 0;
      const scope = this.scopeOf(states.book.links);
      // Settings of an earlier release may not be exact. Declaring would clear the mark of a restore, so that waits.
      const isCurrent = isExact || states.links.isRestored;
      if (!isOff && isCurrent && jsonOf(scope.prefixes) === jsonOf(prefixes)) return;
      await states.declare({ ...scope, correctionMicros });
      if (!isOff) return;
      const reason = `conflict timestamps now use this cluster's clock with an offset of ${
        secondsOf(correctionMicros)
      }`;
      this.#shared.tell("clock_skew", reason);
    });
  }

  /** Returns the settings that depend on the links. */
  scopeOf(
    links: readonly Definition[],
  ): { prefixes: string[]; formerPrefixes: string[]; isExact: true } & MergeRules {
    const prefixes = [...new Set(links.flatMap((link) => link.prefixes))].sort();
    const { prefixes: before = [], formerPrefixes = [] } = this.states.links ?? {};
    const former = [...before, ...formerPrefixes].filter((one) => !prefixes.includes(one));
    const mergeRules = mergeRulesOf(this.states, links, this.config);
    return { prefixes, formerPrefixes: former.sort(), isExact: true, mergeRules };
  }

  async #run(): Promise<void> {
    const { clock, signal, reads } = this.config;
    const { states } = this;
    // A request has begun this work. It may make the first link, or none.
    await this.#background(states.ready(states.soon));
    while (states.isReady && states.links === undefined && !signal.aborted) {
      await states.nap(Infinity);
    }
    this.#background(this.sweep.run(signal));
    const upkeep = async () => {
      // Any node may declare policies.
      const newest = await reads.settings(await reads.closed(states.soon), states.soon);
      if ((newest?.version ?? 0) > (states.links?.version ?? 0)) {
        await states.change(() => states.load());
      }
      await this.settle();
      await this.#keepHolds();
    };
    for (; !signal.aborted; await pause(upkeepMs, { clock, signal })) {
      await this.#background(this.#upkeep.track(upkeep()));
    }
  }

  /** In a change: commits the state of a link and the clock of its peer, if they are new. */
  async #note(link: Definition): Promise<void> {
    const { states } = this;
    const { name } = link.peer;
    const { peer } = this.of(name);
    const { state, reason, detail } = peer.status;
    const isNew = state !== link.status.state || reason !== link.status.reason;
    const { aheadMicros } = peer.clock ?? link;
    const movedMicros = Math.abs((aheadMicros ?? 0) - (link.aheadMicros ?? 0));
    const isFirst = link.aheadMicros === undefined && aheadMicros !== undefined;
    if (!isNew && !isFirst && movedMicros <= driftMicros) return;
    const sinceMicros = this.config.reads.versionNow;
    const status = isNew ? { state, reason, detail, sinceMicros } : link.status;
    await states.commit({ book: states.with({ ...link, status, aheadMicros }) });
    const why = reason === undefined ? "" : ` (${reason}). ${detail}`;
    if (isNew) this.#shared.tell("link", `the link to ${name} is ${state}${why}`);
    if (movedMicros <= skewMicros) return;
    const ahead = secondsOf(aheadMicros ?? 0);
    this.#shared.tell("clock_skew", `the clock of ${name} differs from this cluster's by ${ahead}`);
  }

  async #keepHolds(): Promise<void> {
    const { states } = this;
    const wanted = states.book.links
      .filter(({ heldAt, identity }) => heldAt > 0 && identity === states.identity)
      .map(({ peer: { name }, heldAt, status: { state } }) => (
        { name, position: heldAt, isCopy: state === "copying", isRunning: state === "running" }
      ));
    const before = this.#letGo;
    this.#letGo = await this.config.holds.keep(wanted, { ...this.config.limits(), ...states.soon });
    for (const [name, why] of this.#letGo) {
      if (before.has(name)) continue;
      this.#shared.tell(
        "link",
        `the log is no longer retained for ${name}, which may need a full copy: ${why}`,
      );
    }
  }

  /** Nothing while a copy comes in: it may bring what has lost to a delete. */
  get #progress(): Progress {
    const { states } = this;
    const from = [states.book, states.taken, states.directory];
    if (this.#known?.from.every((one, at) => one === from[at])) return this.#known;
    const isCopying = states.book.links.some((link) =>
      link.direction !== "out" && states.placeOf(link).position === 0
    );
    if (states.links === undefined || isCopying) {
      return this.#known = { from, metByAll: [], oneWay: [] };
    }
    const { rows, directory: { mets }, taken: { knowledge } } = states;
    const oneWay = exchangedOneWay(rows, { mets, knowledge });
    return this.#known = { from, metByAll: metByAll(rows, mets), oneWay };
  }

  /**
   * A delete stays until every linked cluster has met it, or an older update of theirs would win unlisted. If one never
   * can, it stays until the exchange of writes is beyond it by the retention, which allows for clock skew.
   */
  #awayMicros(key: string): number {
    const times = this.#progress.oneWay.filter(({ prefix }) => key.startsWith(prefix));
    if (times.length === 0) return Infinity;
    const lagMicros = this.config.reads.versionNow - Math.min(...times.map(({ upTo }) => upTo));
    return 1_000 * this.config.limits().awayMs + Math.max(0, lagMicros);
  }

  #background(work: Promise<unknown>): Promise<void> {
    const { logger, signal, track } = this.config;
    return track(work.then(() => {}, (error) => {
      if (signal.aborted) return;
      const isUsual = error instanceof ShardError || error instanceof LinkError;
      const reason = isUsual ? error.message : String(error?.stack ?? error);
      logger.log(isUsual ? "debug" : "error", "link_step_failed", { reason });
    }));
  }
}

function secondsOf(micros: number): string {
  return `${(Math.abs(micros) / 1_000_000).toFixed(1)} s ${micros < 0 ? "less" : "more"}`;
}
