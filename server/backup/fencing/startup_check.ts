/**
 * The first check for promotion records after a node starts. Writes wait for it, but only for a bounded time once the
 * node has caught up. A node that is not configured with an archive waits for the check of one that is. After
 * a forced recovery, writes also wait briefly for the records that fence the old cluster.
 *
 * @module
 */
import { withTimeLimit } from "../../../storage/env/mod.ts";
import { jsonKind, pause, sourceTimeline, untilStopped } from "../../../sharding/backup/mod.ts";
import type { FencingContext } from "./fencing_record.ts";
import type { ArchiveWatches } from "./archive_watches.ts";
import { checkMsMax, type PromotionWatch } from "./promotion_watch.ts";
import { watchedTimelines } from "./unlisted.ts";

/** Dependencies of a {@linkcode StartupCheck}. */
export interface StartupCheckConfig extends FencingContext {
  readonly watches: ArchiveWatches;
  /** Further work for which writes wait. It must limit its own time. */
  afterCheck?(): Promise<void>;
}

/** The archives to check, and the state of the caller, which has caught up. On the wire. */
interface CheckRequest {
  readonly targets: readonly string[];
  readonly basis: string;
}

/**
 * Asks a node to check some archives. The response is true if it awaits a fence, and otherwise null if it lacks one of
 * them.
 */
const checkKind = jsonKind<CheckRequest, boolean | null>("promotion_check", {
  isForMembers: true,
});

const pollMs = 20;
const fencePollMs = 200;
/** Longer than a peer's check, so that a hanging archive does not look like a silent peer. */
const responseMsMax = 2 * checkMsMax;

/** Runs the first check of one node. */
export class StartupCheck {
  readonly #config: StartupCheckConfig;
  #running: Promise<void> | undefined;
  #isDone = false;

  constructor(config: StartupCheckConfig) {
    this.#config = config;
    config.calls.handle(checkKind, config.metaGroup, async ({ targets, basis }, options) => {
      const watches = config.watches.current().filter(({ target }) => targets.includes(target));
      if (watches.length === 0) return null;
      const refresh = (): Promise<void> => config.control.refreshAccess(options);
      // A node that cannot reach the leader would otherwise hold up the caller indefinitely.
      if (basis !== this.#basis) await config.calls.retry(refresh, { ...options, effect: "read" });
      await this.#check(watches);
      if (watches.some(({ isFencePending }) => isFencePending)) return true;
      return watches.length < targets.length ? null : false;
    });
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** Starts the check, unless that has been done. */
  start(): void {
    // The caller may be inside the apply loop.
    this.#running ??= Promise.resolve().then(() => this.#run());
  }

  /** The state that determines which promotion records a check reads. */
  get #basis(): string {
    const { state: { archives, fencing }, role } = this.#config.record;
    const timelines = archives.map((archive) => [archive.target, watchedTimelines(archive)]);
    return JSON.stringify([timelines, fencing?.decidedCounts, role.ownsTimeline]);
  }

  async #run(): Promise<void> {
    await this.#refresh();
    await withTimeLimit(this.#awaitCreation(), { clock: this.#config.clock, limitMs: checkMsMax });
    await Promise.all([this.#check(this.#config.watches.current()), this.#awaitPeers()]);
    await this.#config.afterCheck?.();
    this.#isDone = true;
  }

  /** Waits until a restored cluster has its ID. Before that, a check would not count the records of its lineage. */
  async #awaitCreation(): Promise<void> {
    const { machine, clock, signal } = this.#config;
    const isNew = (): boolean =>
      machine.state.clusterId === "" && sourceTimeline(machine.state) !== undefined;
    while (isNew() && !signal.aborted) {
      await pause(pollMs, { clock, signal });
    }
  }

  async #check(watches: readonly PromotionWatch[]): Promise<void> {
    const checks = Promise.all(watches.map((watch) => watch.check()));
    await withTimeLimit(checks, { clock: this.#config.clock, limitMs: checkMsMax });
  }

  /** Asks the data nodes to check the archives that this node lacks, and waits while any of them may expect a fence. */
  async #awaitPeers(): Promise<void> {
    const { machine, watches, identity, channel, calls, clock, signal } = this.#config;
    const targets = machine.state.archives.map(({ target }) => target)
      .filter((target) => !watches.current().some((watch) => watch.target === target));
    if (targets.length === 0) return;
    while (!signal.aborted) {
      const deadlineMs = clock.monotonicMs() + responseMsMax;
      const question = { targets, basis: this.#basis };
      const call = { kind: checkKind, group: this.#config.metaGroup, question };
      const asked = machine.state.members
        .filter(({ nodeId, role }) =>
          nodeId !== identity.nodeId && (role === "data" || role === "learner") &&
          channel.isConnected(nodeId)
        )
        .map(({ nodeId }) => calls.atNode(nodeId, call, { deadlineMs }).catch(() => "silent"));
      const responses = await untilStopped(Promise.all(asked), signal) ?? [];
      const isUnchecked = responses.includes("silent") && !responses.includes(false);
      if (!isUnchecked && !responses.includes(true)) break;
      await pause(fencePollMs, { clock, signal });
    }
    await this.#refresh();
  }

  /** Waits until the local meta state is up to date. Before that, it may lack the current timeline or the fence. */
  async #refresh(): Promise<void> {
    const { control, clock, signal, metaGroup } = this.#config;
    for (; !signal.aborted; await pause(pollMs, { clock, signal })) {
      if (metaGroup.leaderId === undefined) continue;
      const refreshed = control.refreshAccess({ deadlineMs: clock.monotonicMs() + checkMsMax });
      if (await untilStopped(refreshed.then(() => true, () => false), signal)) return;
    }
  }
}
