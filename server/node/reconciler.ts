/**
 * Runs the reconciliation after a forced recovery (`cluster/state/reconciliation_state.ts`), on the leader of the first
 * shard. Each attempt compares the shards again, so any node can continue after a crash at any step.
 *
 * Invariants:
 *
 *  1. A plan is applied only if the meta group has confirmed its phase after the shards were read. No declaration
 *     of an operator commits in that phase, so a plan undoes none.
 *  2. The declarations name their reconciliation, and the first shard refuses them once it is over.
 *
 * @module
 */
import {
  type Clock,
  coverageMark,
  type Logger,
  raceWindow,
  type Random,
} from "../../storage/env/mod.ts";
import type {
  Reconciliation,
  ReconciliationChange,
} from "../../sharding/cluster/state/reconciliation_state.ts";
import type { HolderKind } from "../../sharding/router/holder_calls.ts";
import { receivedCatalog, sentCatalog } from "../../sharding/shard/model/sent_indexes.ts";
import { reachHere } from "../../sharding/shard/reads/calls.ts";
import { reconciliationRequest } from "../../sharding/shard/commands/declare.ts";
import type { Database } from "../../sharding/shard/api/database.ts";
import { isBeingBuilt } from "../../sharding/shard/model/declarations.ts";
import { pause, untilStopped } from "../../sharding/shard/model/pause.ts";
import { LeaseRepair } from "./lease_repair.ts";
import type { NodeParts } from "./node_parts.ts";
import {
  planReconciliation,
  referenceOf,
  type ShardDefinitions,
  validationResult,
} from "./reconciliation_plan.ts";

/** Dependencies of a {@linkcode Reconciler}. */
export interface ReconcilerConfig {
  readonly parts: Pick<NodeParts, "machine" | "control" | "router" | "shards">;
  readonly database: Pick<Database, "fresh" | "run" | "catalog" | "scan" | "get" | "lease">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

const definitionsKind: HolderKind<number, ShardDefinitions> = {
  name: "definitions",
  async answer(version, { shard, deadlineMs }) {
    await reachHere(shard, version, { deadlineMs });
    const { catalog, horizons: { rules, userVersion } } = shard.replica;
    return { groupId: shard.groupId, catalog: sentCatalog(catalog), rules, userVersion };
  },
};

const pollMs = 100;
const retryMs = 500;
const stepMsMax = 10_000;
/** The report is a part of the meta state. The log has all lines. */
const reportedCountMax = 100;

/** Works while a reconciliation is in progress. It has no timer otherwise. */
export class Reconciler {
  readonly #config: ReconcilerConfig;
  readonly #stop = new AbortController();
  #running: Promise<void> | undefined;
  #leaseRepair: { readonly id: number; readonly repair: LeaseRepair } | undefined;

  constructor(config: ReconcilerConfig) {
    this.#config = config;
    config.parts.router.placed.holders.serve(definitionsKind);
    config.parts.machine.observe(() => this.#wake());
    this.#wake();
  }

  /** Stops. A request in flight ends with the node, as those of clients do. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  get #pending(): Reconciliation | undefined {
    const { reconciliation } = this.#config.parts.machine.state;
    return this.#stop.signal.aborted || reconciliation?.phase === "done"
      ? undefined
      : reconciliation;
  }

  get #isResponsible(): boolean {
    return this.#config.parts.shards.some(({ group, has }) => group.isLeader && has(""));
  }

  get #deadline(): { readonly deadlineMs: number } {
    return { deadlineMs: this.#config.clock.monotonicMs() + stepMsMax };
  }

  #wake(): void {
    if (this.#pending !== undefined) this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#config;
    const { signal } = this.#stop;
    // The caller may be inside the apply loop.
    await clock.yield();
    for (let pending = this.#pending; pending !== undefined; pending = this.#pending) {
      try {
        if (this.#isResponsible) {
          const isFirst = pending.phase === "reconciling";
          await untilStopped(isFirst ? this.#reconcile(pending) : this.#validate(pending), signal);
        }
        await pause(pollMs, { clock, signal });
      } catch (error) {
        logger.log("warn", "reconciliation_waits", { reason: String(error) });
        await pause(retryMs, { clock, signal });
      }
    }
    this.#running = undefined;
  }

  async #reconcile({ id, stale, basis: chosen }: Reconciliation): Promise<void> {
    const { database, random, logger } = this.#config;
    const version = await database.fresh(this.#deadline);
    const shards = await this.#definitions(version);
    const basis = chosen ?? { referenceId: referenceOf(shards, stale), version };
    const steps = planReconciliation(shards, { ...basis, stale });
    const report = steps.slice(0, reportedCountMax).map(({ description }) => description);
    if (steps.length > report.length) report.push(`and ${steps.length - report.length} more`);
    if (!await this.#record({ id, step: "plan", basis, report })) return;
    for (const { declaration, description } of steps) {
      const options = { ...this.#deadline, request: reconciliationRequest(id, random) };
      const { outcome } = await database.run({ kind: "declare", declaration }, options);
      if (outcome !== "committed") throw new Error(`Cannot repair (${description}): ${outcome}`);
      logger.log("info", "shards_reconciled", { change: description });
    }
    // This read also waits until all shards have applied the declarations.
    const { indexes } = await database.catalog(this.#deadline);
    const indexVersions = indexes.filter((index) => index.isUnique && index.version > basis.version)
      .map((index) => index.version);
    await this.#record({ id, step: "validate", indexVersions, report: [] });
  }

  async #validate({ id, indexVersions = [] }: Reconciliation): Promise<void> {
    const repaired = await this.#repairLeases(id);
    const { indexes } = await this.#config.database.catalog(this.#deadline);
    const rebuilt = indexes.filter(({ version }) => indexVersions.includes(version));
    if (rebuilt.some(isBeingBuilt)) return;
    await this.#record({
      id,
      step: "finish",
      report: [...repaired, ...rebuilt.map(validationResult)],
    });
  }

  /** Continues the repair of leases while this node is responsible. Returns its lines of the report. */
  async #repairLeases(id: number): Promise<string[]> {
    const { database, logger } = this.#config;
    if (this.#leaseRepair?.id !== id) {
      this.#leaseRepair = { id, repair: new LeaseRepair({ database, logger }) };
    }
    const { repair } = this.#leaseRepair;
    while (!repair.isDone) {
      if (this.#pending?.id !== id || !this.#isResponsible) {
        throw new Error("The repair of leases was interrupted");
      }
      await repair.step(() => this.#deadline);
    }
    return repair.report;
  }

  /** Reads the definitions of all shards once they have closed a version, the home of declarations first. */
  #definitions(version: number): Promise<ShardDefinitions[]> {
    const { router, control } = this.#config.parts;
    return router.placed.reads.eachShard({}, this.#deadline, async (shards) => {
      const all = await Promise.all(shards.map((ask) => ask(definitionsKind, version)));
      return [...all.splice(control.shardMap.shardOf(""), 1), ...all]
        .map((shard) => ({ ...shard, catalog: receivedCatalog(shard.catalog) }));
    });
  }

  async #record(change: ReconciliationChange): Promise<boolean> {
    const { control } = this.#config.parts;
    await raceWindow("reconciliation");
    const { isDone } = await control.propose({ kind: "reconcile", change }, this.#deadline);
    coverageMark("race lost: reconciliation", !isDone);
    return isDone;
  }
}
