/**
 * Tests whether a cluster has the permissions for its next role, before it needs them.
 *
 * A standby replays with read access alone, so nothing else would reveal that its promotion could neither fence the
 * old primary nor archive. Each data node of a standby therefore probes periodically, as the job
 * `promotion_readiness`. Before a change of role, all data nodes probe afresh: each has its own credentials, mounts and
 * flags, and any of them may become the archiver.
 *
 * @module
 */
import { errorText, type JobState, PeriodicTask, withTimeLimit } from "../../storage/env/mod.ts";
import { ArchiveError, type Duty, type ObjectStore, probeAccess } from "../../storage/mod.ts";
import { jsonKind, roleOf, type StandbyState } from "../../sharding/backup/mod.ts";
import { abortableStore, lazyStore } from "./abortable_store.ts";
import type { ArchiveAdmin } from "./archiving/archives.ts";
import type { ArchivingNode } from "./archiving/archive_context.ts";
import { requireArchive } from "./archiving/mount_check.ts";
import { promotionWarnings } from "./archiving/promotion_warnings.ts";

/** Dependencies of a {@linkcode PromotionReadiness}. */
export interface ReadinessConfig extends ArchivingNode {
  readonly archives: Pick<ArchiveAdmin, "targetsAfterPromotion">;
  /** Returns the store of any archive. If it cannot be opened, its calls fail. */
  storeOf(url: string): ObjectStore;
}

/** The result of probing a cluster. */
export interface Readiness {
  /** False if some node has failed to write where promotion records go. */
  readonly canFence: boolean;
  /** False if every node that was checked is denied access to all of its archives. */
  readonly canArchive: boolean;
  /** One sentence for each failed probe. */
  readonly failures: readonly string[];
  /** The failures, the nodes that were not checked, and what the promotion would change about backups. */
  readonly warnings: readonly string[];
}

/** The result of one probe, or without `duty` another warning. Sent between nodes as JSON. */
interface Finding extends JobState {
  readonly duty?: Duty;
}

/** Asks a node to probe. The request is the URL of an archive to follow, or null for a promotion. */
const probeKind = jsonKind<string | null, readonly Finding[]>("readiness", { isForMembers: true });

const consequences: Readonly<Record<Duty, string>> = {
  follow: "the cluster cannot read the archive of its successor",
  register: "as a standby, the cluster cannot register, so expiry may delete log that it needs",
  fence: "a promotion cannot fence the old primary",
  archive: "after a promotion, the cluster cannot archive",
};

const periodMs = 300_000;
/** The delay after a failed probe. The retry precedes the job's alert, so one lost request raises none. */
const retryMs = 20_000;
const periodicProbeMsMax = 30_000;
/** The share of a call's time that probes may use. The rest is for the response. */
const probeTimeShare = 0.8;

/** Probes the archives from one data node. */
export class PromotionReadiness {
  /** The state of the job `promotion_readiness`: the first failure of the last periodic probe. */
  #failure: Finding | undefined;
  readonly #config: ReadinessConfig;
  readonly #stopping = new AbortController();
  readonly #task: PeriodicTask;

  constructor(config: ReadinessConfig) {
    const { calls, metaGroup, clock } = config;
    this.#config = config;
    calls.handle(probeKind, metaGroup, (url, { deadlineMs }) => this.#checkHere(url, deadlineMs));
    this.#task = new PeriodicTask({
      clock,
      signal: this.#stopping.signal,
      periodMs: () => this.#failure === undefined ? periodMs : retryMs,
      run: async (): Promise<void | "idle"> => {
        if (this.#standby === undefined) return "idle";
        const findings = await this.#probePromotion(this.#standby, periodicProbeMsMax);
        this.#failure = findings.find(({ failure }) => failure !== undefined);
      },
    });
  }

  get job(): JobState | undefined {
    return this.#standby && this.#failure;
  }

  /** Probes as soon as the cluster follows an archive, and whenever that archive changes. */
  start(): void {
    let probedUrl: string | undefined;
    const onChange = (): void => {
      if (probedUrl !== this.#standby?.from) this.#task.startNow();
      probedUrl = this.#standby?.from;
    };
    this.#config.machine.observe(onChange);
    onChange();
  }

  stop(): void {
    this.#stopping.abort();
  }

  /**
   * Probes on all data nodes. A failure of an archive or a node is part of the result, and is never thrown.
   *
   * @param options.follow Set on a primary: the archive that it will follow after a switchover.
   */
  async check({ follow, deadlineMs }: { follow?: string; deadlineMs: number }): Promise<Readiness> {
    const nodes = this.#config.machine.state.members
      .filter(({ role, machine }) => role === "data" && machine === undefined);
    const findings = (await Promise.all(nodes.map(async (node) => {
      const found = await this.#checkNode(node.nodeId, { url: follow ?? null, deadlineMs });
      return found.map((finding) => ({ ...finding, node: node.name }));
    }))).flat();
    const failed = findings.filter(({ failure }) => failure !== undefined);
    // A failure is stated once, with the names of its nodes unless all have it.
    const sentences = (selected: typeof failed): string[] =>
      [...Map.groupBy(selected, ({ failure = "" }) => failure)].map(([text, same]) =>
        same.length >= nodes.length ? text : `${same.map(({ node }) => node).join(", ")}: ${text}`
      );
    const archiving = findings.filter(({ duty }) => duty === "archive");
    return {
      canFence: failed.every(({ duty }) => duty !== "fence"),
      canArchive: archiving.length === 0 || archiving.some(({ needsOperator }) => !needsOperator),
      failures: sentences(failed.filter(({ duty }) => duty !== undefined)),
      warnings: sentences(failed),
    };
  }

  /** The record of the replay, while the cluster is a standby that can be promoted. */
  get #standby(): StandbyState | undefined {
    const { state } = this.#config.machine;
    return roleOf(state).role === "standby" ? state.standby : undefined;
  }

  async #checkNode(
    nodeId: number,
    { url, deadlineMs }: { readonly url: string | null; readonly deadlineMs: number },
  ): Promise<readonly Finding[]> {
    const { identity, channel, calls, metaGroup: group } = this.#config;
    if (nodeId === identity.nodeId) return await this.#checkHere(url, deadlineMs);
    const unreachable = [{ failure: "unreachable, so its access to the archive was not checked" }];
    if (!channel.isConnected(nodeId)) return unreachable;
    const call = { kind: probeKind, group, question: url };
    return await calls.atNode(nodeId, call, { deadlineMs }).catch(() => unreachable);
  }

  async #checkHere(url: string | null, deadlineMs: number): Promise<readonly Finding[]> {
    const { clock, storeOf, archives } = this.#config;
    const limitMs = Math.max(0, deadlineMs - clock.monotonicMs()) * probeTimeShare;
    if (url !== null) {
      const probe = (duty: Duty) => this.#probe(duty, storeOf(url), limitMs);
      return await Promise.all([probe("follow"), probe("register")]);
    }
    const standby = this.#standby;
    if (standby === undefined) return [];
    const comparing = archives.targetsAfterPromotion(standby.from)
      .then((targets) => promotionWarnings(this.#config, targets));
    const [promotion, registration, warnings] = await Promise.all([
      this.#probePromotion(standby, limitMs),
      this.#probe("register", ifMounted(storeOf(standby.from), standby), limitMs),
      withTimeLimit(comparing, { clock, limitMs, failure: timeout })
        .catch((error) => [`the recovery windows were not compared. ${errorText(error)}`]),
    ]);
    return [...promotion, registration, ...warnings.map((failure) => ({ failure }))];
  }

  /** Probes the duties of a promoted standby. */
  async #probePromotion(standby: StandbyState, limitMs: number): Promise<readonly Finding[]> {
    const { storeOf, archives } = this.#config;
    const targets = await archives.targetsAfterPromotion(standby.from);
    return await Promise.all([
      this.#probe("fence", ifMounted(storeOf(standby.from), standby), limitMs),
      ...targets.map(({ target, store }) => {
        const isFollowed = standby.from.split("?")[0] === target;
        return this.#probe("archive", isFollowed ? ifMounted(store, standby) : store, limitMs);
      }),
    ]);
  }

  async #probe(duty: Duty, store: ObjectStore, limitMs: number): Promise<Finding> {
    try {
      const probing = probeAccess(abortableStore(store, this.#stopping.signal), duty);
      await withTimeLimit(probing, { clock: this.#config.clock, limitMs, failure: timeout });
      return { duty };
    } catch (error) {
      const needsOperator = error instanceof ArchiveError && error.code === "store_refused";
      return { duty, failure: `${consequences[duty]}. ${errorText(error)}`, needsOperator };
    }
  }
}

/** Returns a store that fails unless it has the followed timeline. An unmounted directory would pass every probe. */
function ifMounted(store: ObjectStore, { from: target, past }: StandbyState): ObjectStore {
  return lazyStore(() => requireArchive(store, target, past).then(() => store));
}

function timeout(): ArchiveError {
  return new ArchiveError("store_unavailable", "The archive has not responded in time");
}
