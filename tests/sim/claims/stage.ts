/**
 * The state that the episodes and checks of a claims simulation share.
 *
 * @module
 */
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import type { Clock, Random } from "../../../storage/env/mod.ts";
import type { ObjectStore } from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import type { TellLine } from "../cluster/trace.ts";
import { drawOne } from "../configuration/configuration.ts";
import { type FaultTable, note } from "../node/nemesis.ts";
import { Faults } from "../switchover/faults.ts";
import { type SiteNodeOptions, type SiteOptions, Sites } from "../switchover/sites.ts";
import { Cluster } from "./cluster.ts";
import { drawPlan, type Plan } from "./plan.ts";
import { type CommandResult, Terminal } from "./terminal.ts";
import { Writers } from "./writers.ts";

/** The claims that are checked. `becomes green` is the converse of `green`. `link_claims.ts` has those of links. */
export type Claim =
  | "green"
  | "becomes green"
  | "restorable"
  | "safe"
  | "fenced"
  | "complete"
  | "configured"
  | "drained"
  | "becomes drained"
  | "received"
  | "ready";

/** The product has said something that is not true. */
export class FalseClaimError extends Error {
  override readonly name = "FalseClaimError";

  constructor(claim: Claim, truth: string) {
    super(`"${claim}" is false: ${truth}`);
  }
}

/** One run. */
export class Stage {
  /** The archive, without the faults that the clusters see. */
  readonly store: ObjectStore = new FolderStore(new MemoryDisk(), "/archive");
  readonly sites: Sites;
  readonly clock: Clock;
  readonly random: Random;
  readonly plan: Plan;
  readonly terminal: Terminal;
  readonly writers: Writers;
  readonly counts: FaultTable = new Map();
  /** The settings of all nodes, by name. */
  readonly settings = new Map<string, SiteNodeOptions>();
  /** All clusters of the run, oldest first. They are one lineage. */
  readonly clusters: Cluster[] = [];
  /** Set by the first step of a run. */
  primary!: Cluster;
  standby: Cluster | undefined;
  readonly #tell: TellLine | undefined;

  constructor(seed: number, tell?: TellLine) {
    this.sites = new Sites(seed, this.store);
    this.clock = this.sites.clock;
    this.random = this.sites.random.fork("claims");
    this.plan = drawPlan(seed, this.random.fork("plan"));
    this.terminal = new Terminal(this.sites);
    this.writers = new Writers(this.sites, this.clusters, this.plan);
    this.#tell = tell;
    this.sites.trace = tell && ((line) => this.trace(line));
  }

  /** The options that all clusters have. */
  get siteOptions(): SiteOptions {
    const { shardCount, replicaCount, isVaried } = this.plan;
    return {
      shardCount,
      replicaCount,
      drawn: isVaried ? { retentionMs: 120_000, isRoomy: true, isTiny: true } : undefined,
      nodeOptionsOf: (name) => ({ apiUrl: `http://${name}`, ...this.settings.get(name) }),
    };
  }

  /** Starts a new cluster. */
  async open(
    name: string,
    nodes: readonly SiteNodeOptions[],
    options: SiteOptions = {},
  ): Promise<Cluster> {
    nodes.forEach((node, index) => this.settings.set(`${name}${index}`, node));
    const all = { ...this.siteOptions, nodeCount: nodes.length, ...options };
    return this.adopt(await this.sites.open(name, all));
  }

  adopt(site: Cluster["site"]): Cluster {
    const cluster = new Cluster(site, this.settings);
    this.clusters.push(cluster);
    return cluster;
  }

  /** Runs a command against one of some nodes, by default any of the primary. */
  async command(words: string, nodes = this.primary.serving): Promise<CommandResult> {
    const node = drawOne(this.random, nodes);
    const result = await this.terminal.run(node, words);
    this.trace(`ankylo ${words} at ${node} exits with ${result.code}\n${result.text.trimEnd()}`);
    return result;
  }

  /** Returns a source of random faults for the primary and its standby. */
  faults(): Faults {
    const { sites, plan, primary: { site: primary }, standby } = this;
    const note = (what: string, detail?: string): void => this.note(what, detail);
    return new Faults({ sites, plan, primary, standby: standby?.site ?? primary, note });
  }

  /** Counts an event for the report, and traces it. */
  note(what: string, detail = ""): void {
    note(this.counts, what);
    this.trace(`${what} ${detail}`);
  }

  trace(line: string): void {
    this.#tell?.(`${(this.sites.scheduler.nowMs / 1_000).toFixed(3)} ${line}`);
  }
}
