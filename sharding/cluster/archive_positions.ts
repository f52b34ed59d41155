/**
 * The version that all archives and the peers of all links have: no horizon passes it, on any leader of a shard.
 *
 * Each node takes it from its own copy of the meta state. An old copy has an older position, which keeps more
 * than is needed. But an old copy may know of no archive at all. So after a start nothing is let go until this
 * node has applied all that the meta group had committed by then.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { type GroupCalls, type GroupView, jsonKind } from "../shard/rpc/group_calls.ts";
import type { ArchivedLog, ArchivePosition } from "../shard/replica/horizon_drawing.ts";
import { hasCode } from "../shard/model/failures.ts";
import type { MetaMachine } from "./directory/meta_machine.ts";
import { roleOf } from "./state/cluster_role.ts";

/** The meta group, as the positions need it. */
export interface PositionSources {
  readonly machine: Pick<MetaMachine, "state">;
  readonly group: GroupView & {
    readonly appliedIndex: number;
    holdsLease(): boolean;
    confirmRead(options: { readonly deadlineMs: number }): Promise<void>;
    whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
  };
  readonly calls: Pick<GroupCalls, "handle" | "atLeaderOnce">;
  readonly clock: Clock;
}

/** Asks the leader of the meta group how much it has applied. */
const appliedKind = jsonKind<null, number>("applied");
const askMsMax = 250;
const pauseMs = 100;

/** An {@linkcode ArchivedLog} by the state of the meta group. */
export class ArchivePositions implements ArchivedLog {
  #sources: PositionSources | undefined;
  #isCurrent = false;
  #isStopped = false;
  #asking: Promise<void> | undefined;

  /** Begins once the meta group is open. */
  start(sources: PositionSources): void {
    const { calls, group } = sources;
    this.#sources = sources;
    calls.handle(appliedKind, group, async (_, options) => {
      await group.confirmRead(options);
      return group.appliedIndex;
    });
    this.#asking = this.#ask(sources);
  }

  /** Stops. Resolves once no question is on its way. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#asking;
  }

  get version(): number {
    if (!this.#knowsAll()) return 0;
    // The shards are released before the new timeline, which begins below their next write, has a position.
    if (this.#sources && roleOf(this.#sources.machine.state).role === "promoting") return 0;
    let least = Infinity;
    for (const { position } of this.archives) least = Math.min(least, position);
    return least;
  }

  get archives(): readonly ArchivePosition[] {
    const { archives = [], links = [] } = this.#sources?.machine.state ?? {};
    if (links.length === 0) return archives;
    return [...archives, ...links.map((link) => ({ ...link, isLink: true }))];
  }

  #knowsAll(): boolean {
    const group = this.#sources?.group;
    // A lone node leads from the start, and need not ask.
    if (!this.#isCurrent && group?.isLeader === true) this.#isCurrent = group.holdsLease();
    return this.#isCurrent;
  }

  /** Asks until it is known how much the meta group has committed, and that is applied here. Never rejects. */
  async #ask({ calls, group, clock }: PositionSources): Promise<void> {
    while (!this.#knowsAll() && !this.#isStopped) {
      const deadlineMs = clock.monotonicMs() + askMsMax;
      try {
        const call = { kind: appliedKind, group, question: null };
        const index = await calls.atLeaderOnce(call, { deadlineMs, effect: "read" });
        await group.whenApplied(index, { deadlineMs });
        this.#isCurrent = true;
      } catch (error) {
        if (!hasCode(error)) throw error;
        await clock.sleep(pauseMs);
      }
    }
  }
}
