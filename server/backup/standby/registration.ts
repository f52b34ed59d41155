/**
 * The job `standby_registration`: publishes the standby's position in its archive once a minute, so that the primary
 * lists the standby and keeps the segments that it needs. The registration is withdrawn after a promotion, or when the
 * standby changes to another archive.
 *
 * A failure is reported, but never stops the replay: the standby's credentials may be read-only.
 *
 * @module
 */
import { errorText, type JobState, PeriodicTask } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type ObjectStore,
  putStandbyPosition,
  registrationNames,
} from "../../../storage/mod.ts";
import { clusterVersion, memberOfId, type StandbyState } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import type { StandbyNode } from "./standby_node.ts";

const renewalMs = 60_000;
/** The interval at which the job checks whether it has anything to write. */
const checkMs = 1_000;
const retryMs = 10_000;
/** Bounds the memory while deletes are refused. A withdrawal lists the names again. */
const nameCountMax = 1_000;

/** Runs on every data node of a standby, but writes only on the node of the replay worker. */
export class Registration implements JobState {
  failure: string | undefined;
  needsOperator = false;
  readonly #node: StandbyNode;
  readonly #task: PeriodicTask;
  /** The URL of the archive in which the standby may be registered. */
  #url: string | undefined;
  /** The standby's objects there, oldest first. Listings cost money, so a worker lists them only once. */
  #names: string[] | undefined;
  /** The last registration. A change of its `summary` is published without waiting for the renewal. */
  #published: { readonly summary: string; readonly atMs: number } | undefined;

  constructor(node: StandbyNode) {
    this.#node = node;
    this.#task = new PeriodicTask({
      clock: node.config.clock,
      signal: node.stopping,
      periodMs: () => this.failure === undefined ? checkMs : retryMs,
      run: async () => {
        await this.#update().then(() => this.failure = undefined, (error) => this.#fail(error));
        return this.#url === undefined ? "idle" : undefined;
      },
    });
  }

  /** Runs the job whenever the cluster replays. It suspends itself after the withdrawal. */
  start(): void {
    const startIfReplaying = (): void => {
      if (this.#node.replay !== undefined) this.#task.start();
    };
    this.#node.config.machine.observe(startIfReplaying);
    startIfReplaying();
  }

  async #update(): Promise<void> {
    const { replay, leadsReplay } = this.#node;
    const standby = replay?.until === undefined ? replay : undefined;
    const previousUrl = this.#url;
    this.#url = standby?.from;
    if (!leadsReplay || this.#url !== previousUrl) this.#names = this.#published = undefined;
    if (!leadsReplay) return;
    // The old archive may be gone, so there is one attempt. A registration that remains lapses within a week.
    if (previousUrl !== undefined && previousUrl !== this.#url) await this.#withdraw(previousUrl);
    if (standby !== undefined) await this.#publish(standby);
  }

  async #publish(standby: StandbyState): Promise<void> {
    const { clock, machine, replica, identity: { clusterId, nodeId } } = this.#node.config;
    const { from, past: timeline } = standby;
    const { position } = this.#node;
    const isHeld = standby.delayMs > 0 || standby.isPaused === true;
    const protocol = clusterVersion(this.#node.config);
    const url = memberOfId(machine.state, nodeId)?.apiUrl || null;
    const summary = [timeline, isHeld, position === 0, protocol, url].join();
    const store = this.#open(from);
    const atMs = clock.monotonicMs();
    if (summary !== this.#published?.summary || atMs - this.#published.atMs >= renewalMs) {
      await requireArchive(store, from, timeline);
      this.#names ??= await registrationNames(store, clusterId);
      const entry = { clusterId, timeline, position, isHeld, protocol, url };
      const name = await putStandbyPosition(store, { ...entry, publishedAt: replica.versionNow });
      this.#names = [...this.#names, name].slice(-nameCountMax);
      this.#published = { summary, atMs };
    }
    // A stale listing may lack the newest object, so the one before it stays too.
    for (const name of this.#names?.slice(0, -2) ?? []) {
      await store.delete(name).catch((cause) => {
        const message = `The standby is registered, but cannot delete ${name}: ${errorText(cause)}`;
        throw cause instanceof ArchiveError ? new ArchiveError(cause.code, message) : cause;
      });
      this.#names?.shift();
    }
  }

  async #withdraw(url: string): Promise<void> {
    const { identity, logger } = this.#node.config;
    const store = this.#open(url);
    try {
      for (const name of await registrationNames(store, identity.clusterId)) {
        await store.delete(name);
      }
    } catch (error) {
      logger.log("info", "standby_registration_left", { url, reason: errorText(error) });
    }
  }

  #fail(error: unknown): void {
    const reason = errorText(error);
    if (this.failure === undefined && !this.#task.isStopped) {
      this.#node.config.logger.log("warn", "standby_unregistered", { reason });
    }
    this.failure = reason;
    this.needsOperator = error instanceof ArchiveError && error.code === "store_refused";
  }

  #open(url: string): ObjectStore {
    return withCallTimeout(this.#node.storeOf(url), this.#node.config.clock);
  }
}
