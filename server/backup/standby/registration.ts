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
import { commonProtocol, memberOfId } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import type { Standby, StandbyConfig } from "./standby.ts";

const renewalMs = 60_000;
/** The interval at which the job checks whether it has anything to write. */
const checkMs = 1_000;
const retryMs = 10_000;
/** Bounds the memory while deletes are refused. A withdrawal lists the names again. */
const nameCountMax = 1_000;

/** Runs on every data node of a standby, and writes only on that of the worker. */
export class Registration implements JobState {
  failure: string | undefined;
  readonly #config: StandbyConfig;
  readonly #standby: Standby;
  readonly #task: PeriodicTask;
  /** The URL of the archive in which the standby may be registered. */
  #url: string | undefined;
  /** The standby's objects there, oldest first. Listings cost money, so a worker lists them only once. */
  #names: string[] | undefined;
  /** The last registration. A change of its `summary` is published without waiting for the renewal. */
  #published: { readonly summary: string; readonly atMs: number } | undefined;

  constructor(config: StandbyConfig, standby: Standby, signal: AbortSignal) {
    this.#config = config;
    this.#standby = standby;
    this.#task = new PeriodicTask({
      clock: config.clock,
      signal,
      periodMs: () => this.failure === undefined ? checkMs : retryMs,
      run: async () => {
        await this.#update().then(() => this.failure = undefined, (error) => this.#fail(error));
        return this.#url === undefined ? "idle" : undefined;
      },
    });
  }

  /** Starts the job. It suspends itself once the cluster has withdrawn its registration. */
  start(): void {
    this.#task.start();
  }

  async #update(): Promise<void> {
    const { here, leadsReplay } = this.#standby;
    const standby = here?.until === undefined && here?.end === undefined ? here : undefined;
    const previousUrl = this.#url;
    this.#url = standby?.from;
    if (!leadsReplay || this.#url !== previousUrl) this.#names = this.#published = undefined;
    if (!leadsReplay) return;
    // The old archive may be gone, so there is one attempt. A registration that remains lapses within a week.
    if (previousUrl !== undefined && previousUrl !== this.#url) await this.#withdraw(previousUrl);
    if (standby !== undefined) await this.#publish(standby);
  }

  async #publish(standby: NonNullable<Standby["here"]>): Promise<void> {
    const { clock, machine, replica, identity: { clusterId, nodeId } } = this.#config;
    const { from, past: timeline, position } = standby;
    const isHeld = standby.delayMs > 0 || standby.isPaused;
    const protocol = commonProtocol(this.#config);
    const url = memberOfId(machine.state, nodeId)?.apiUrl || null;
    const summary = [timeline, isHeld, position === 0, protocol, url].join();
    const store = this.#open(from);
    const atMs = clock.monotonicMs();
    if (summary !== this.#published?.summary || atMs - this.#published.atMs >= renewalMs) {
      await requireArchive(store, { target: from, knownPast: () => timeline });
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
        throw new ArchiveError("store_refused", message, { cause });
      });
      this.#names?.shift();
    }
  }

  async #withdraw(url: string): Promise<void> {
    const { identity, logger } = this.#config;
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
      this.#config.logger.log("warn", "standby_unregistered", { reason });
    }
    this.failure = reason;
  }

  #open(url: string): ObjectStore {
    return withCallTimeout(this.#standby.storeOf(url), this.#config.clock);
  }
}
