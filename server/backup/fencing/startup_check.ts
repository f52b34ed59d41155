/**
 * The first check for promotion records after a node starts. Writes wait for it, but only for a bounded time once the
 * node has caught up. A node that is not configured with an archive waits for the check of one that is.
 *
 * @module
 */
import { peerSupports } from "../../../consensus/mod.ts";
import { withTimeLimit } from "../../../storage/env/mod.ts";
import { jsonKind, pause, untilStopped } from "../../../sharding/backup/mod.ts";
import type { FencingContext } from "./fencing_record.ts";
import type { ArchiveWatches } from "./archive_watches.ts";
import { checkMsMax } from "./promotion_watch.ts";

/** Dependencies of a {@linkcode StartupCheck}. */
export interface StartupCheckConfig extends FencingContext {
  readonly watches: ArchiveWatches;
}

/** Asks a node to check some archives. The response is true if it awaits a fence. Since peer protocol 17. */
const checkKind = jsonKind<readonly string[], boolean>("promotion_check", { isForMembers: true });

const pollMs = 20;
const fencePollMs = 200;

/** Runs the first check of one node. */
export class StartupCheck {
  readonly #config: StartupCheckConfig;
  #running: Promise<void> | undefined;
  #isDone = false;

  constructor(config: StartupCheckConfig) {
    this.#config = config;
    config.calls.handle(checkKind, config.metaGroup, async (targets) => {
      const watches = config.watches.current().filter(({ target }) => targets.includes(target));
      if (watches.length > 0) await this.#refresh();
      await Promise.all(watches.map((watch) => watch.check()));
      return watches.some(({ isFencePending }) => isFencePending);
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

  async #run(): Promise<void> {
    const { clock, watches } = this.#config;
    await this.#refresh();
    const checks = Promise.all(watches.current().map((watch) => watch.check()));
    await Promise.all([withTimeLimit(checks, { clock, limitMs: checkMsMax }), this.#awaitPeers()]);
    this.#isDone = true;
  }

  /** Asks the data nodes to check the archives that this node lacks, and waits while any of them expects a fence. */
  async #awaitPeers(): Promise<void> {
    const { machine, watches, identity, channel, calls, clock, signal } = this.#config;
    const question = machine.state.archives.map(({ target }) => target)
      .filter((target) => !watches.current().some((watch) => watch.target === target));
    if (question.length === 0) return;
    const call = { kind: checkKind, group: this.#config.metaGroup, question };
    while (!signal.aborted) {
      const deadlineMs = clock.monotonicMs() + checkMsMax;
      const asked = machine.state.members
        .filter(({ nodeId, role }) =>
          nodeId !== identity.nodeId && (role === "data" || role === "learner") &&
          channel.isConnected(nodeId) && peerSupports(channel, nodeId, "timelines")
        )
        .map(({ nodeId }) => calls.atNode(nodeId, call, { deadlineMs }).catch(() => false));
      if (!(await untilStopped(Promise.all(asked), signal))?.includes(true)) break;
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
