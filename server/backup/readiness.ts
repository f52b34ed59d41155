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
import { type PeerChannel, peerSupports } from "../../consensus/mod.ts";
import {
  type Clock,
  errorText,
  type JobState,
  PeriodicTask,
  withTimeLimit,
} from "../../storage/env/mod.ts";
import { ArchiveError, type Duty, type ObjectStore, probeAccess } from "../../storage/mod.ts";
import {
  type ClusterState,
  type GroupView,
  jsonKind,
  type Member,
  type PeerCalls,
  roleOf,
  type StandbyState,
} from "../../sharding/backup/mod.ts";
import { abortableStore } from "./abortable_store.ts";
import type { ArchiveAdmin } from "./archiving/archive_admin.ts";
import { requireArchive } from "./archiving/mount_check.ts";

/** Dependencies of a {@linkcode PromotionReadiness}. */
export interface ReadinessConfig {
  readonly machine: ClusterState;
  readonly metaGroup: GroupView;
  readonly calls: PeerCalls;
  readonly channel: Pick<PeerChannel, "isConnected" | "protocolOf">;
  readonly identity: { readonly nodeId: number };
  readonly clock: Clock;
  readonly archives: Pick<ArchiveAdmin, "targetsAfterPromotion" | "policyWarnings">;
  readonly open: ((url: string) => Promise<{ readonly store: ObjectStore }>) | undefined;
}

/** The result of probing a cluster. */
export interface Readiness {
  /** False if some node has failed to write where promotion records go. */
  readonly canFence: boolean;
  /** False if every node is denied access to all of its archives. */
  readonly canArchive: boolean;
  /** One sentence for each failed probe. */
  readonly failures: readonly string[];
  /** The failures, the nodes that were not checked, and what the promotion would change about backups. */
  readonly warnings: readonly string[];
}

/** A failed probe, or without `duty` another warning. Sent between nodes as JSON. */
interface Finding {
  readonly duty?: Duty;
  readonly text: string;
  /** The store has denied the request, so a retry would not help. */
  readonly isRefused?: boolean;
  /** So have all other stores in which the node could perform the duty. */
  readonly isRefusedByAll?: boolean;
}

interface Deadline {
  readonly deadlineMs: number;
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
/** Shorter than the time after which a failing job is reported, so that one lost request is no problem. */
const retryMs = 20_000;
const periodicProbeMsMax = 30_000;
/** The share of a call's time that probes may use. The rest is for the response. */
const probeTimeShare = 0.8;

/** Probes the archives from one data node. */
export class PromotionReadiness {
  readonly #config: ReadinessConfig;
  readonly #stopping = new AbortController();
  readonly #task: PeriodicTask;
  /** The failures of this node's last probe for a promotion. */
  #failures: readonly Finding[] = [];

  constructor(config: ReadinessConfig) {
    const { calls, metaGroup, clock } = config;
    this.#config = config;
    calls.handle(probeKind, metaGroup, (url, options) => this.#checkHere(url, options));
    this.#task = new PeriodicTask({
      clock,
      signal: this.#stopping.signal,
      periodMs: () => this.#failures.length === 0 ? periodMs : retryMs,
      run: async (): Promise<void | "idle"> => {
        const deadlineMs = clock.monotonicMs() + periodicProbeMsMax;
        if (this.#standby === undefined) return "idle";
        await this.#probePromotion(this.#standby, { deadlineMs });
      },
    });
  }

  /** The state of the job `promotion_readiness`. */
  get job(): JobState {
    if (this.#standby === undefined || this.#failures.length === 0) return {};
    const [{ text, isRefused }] = this.#failures;
    return { failure: text, needsOperator: isRefused };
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
  async check({ follow, deadlineMs }: Deadline & { readonly follow?: string }): Promise<Readiness> {
    const nodes = this.#config.machine.state.members
      .filter(({ role, machine }) => role === "data" && machine === undefined);
    const findings = (await Promise.all(nodes.map(async (node) => {
      const found = await this.#checkNode(node, { url: follow ?? null, deadlineMs });
      return found.map((finding) => ({ ...finding, node: node.name }));
    }))).flat();
    const sentences = (selected: typeof findings): string[] =>
      [...Map.groupBy(selected, ({ text }) => text)].map(([text, same]) =>
        same.length >= nodes.length ? text : `${same.map(({ node }) => node).join(", ")}: ${text}`
      );
    const blocked = findings.filter((one) => one.duty === "archive" && one.isRefusedByAll);
    return {
      canFence: findings.every(({ duty }) => duty !== "fence"),
      canArchive: blocked.length === 0 || blocked.length < nodes.length,
      failures: sentences(findings.filter(({ duty }) => duty !== undefined)),
      warnings: sentences(findings),
    };
  }

  /** The record of the replay, while the cluster is a standby that can be promoted. */
  get #standby(): StandbyState | undefined {
    const { state } = this.#config.machine;
    return roleOf(state).role === "standby" ? state.standby : undefined;
  }

  async #checkNode(
    { nodeId }: Pick<Member, "nodeId">,
    { url, deadlineMs }: Deadline & { readonly url: string | null },
  ): Promise<readonly Finding[]> {
    const { identity, channel, calls, metaGroup: group } = this.#config;
    if (nodeId === identity.nodeId) return await this.#checkHere(url, { deadlineMs });
    const unreachable = [{ text: "unreachable, so its access to the archive was not checked" }];
    if (!channel.isConnected(nodeId)) return unreachable;
    if (!peerSupports(channel, nodeId, "readinessProbes")) {
      const text = "below peer protocol 18, so its access to the archive was not checked. " +
        "A release before 0.5.0 applies only its own --archive and --backup-keep";
      return [{ text }];
    }
    const call = { kind: probeKind, group, question: url };
    return await calls.atNode(nodeId, call, { deadlineMs }).catch(() => unreachable);
  }

  async #checkHere(url: string | null, { deadlineMs }: Deadline): Promise<readonly Finding[]> {
    const nowMs = this.#config.clock.monotonicMs();
    const limit = { deadlineMs: nowMs + (deadlineMs - nowMs) * probeTimeShare };
    const standby = this.#standby;
    const checks = [];
    if (url !== null) {
      const open = async () => [await this.#open(url)];
      checks.push(this.#probe("follow", open, limit), this.#probe("register", open, limit));
    } else if (standby !== undefined) {
      checks.push(
        this.#probePromotion(standby, limit),
        this.#probe("register", async () => [await this.#openFollowed(standby)], limit),
        this.#policyWarnings(standby, limit),
      );
    }
    return (await Promise.all(checks)).flat();
  }

  /** Probes the duties of a promoted standby, and updates the job's state. */
  async #probePromotion(standby: StandbyState, limit: Deadline): Promise<readonly Finding[]> {
    const openTargets = async (): Promise<ObjectStore[]> => {
      const targets = await this.#config.archives.targetsAfterPromotion(standby.from);
      const isFollowed = targets.some(({ target }) => standby.from.startsWith(target));
      if (isFollowed) await this.#openFollowed(standby);
      return targets.map(({ store }) => store);
    };
    const found = await Promise.all([
      this.#probe("fence", async () => [await this.#openFollowed(standby)], limit),
      this.#probe("archive", openTargets, limit),
    ]);
    const wasPassing = this.#failures.length === 0;
    this.#failures = found.flat();
    // A failure that an operator's check has found must not wait for the long period to be cleared.
    if (wasPassing && this.#failures.length > 0) this.#task.startNow();
    return this.#failures;
  }

  /** Probes one duty in the stores that `open` returns. Returns the failure, if there is one. */
  async #probe(
    duty: Duty,
    open: () => Promise<readonly ObjectStore[]>,
    limit: Deadline,
  ): Promise<Finding[]> {
    const probeAll = async (): Promise<unknown[]> =>
      await Promise.all(
        (await open()).map((store) =>
          probeAccess(abortableStore(store, this.#stopping.signal), duty).catch((error) => error)
        ),
      );
    // One element for each store: its error, or undefined.
    const errors = await this.#within(probeAll(), limit).catch((error) => [error]);
    const error = errors.find((one) => one !== undefined);
    if (error === undefined) return [];
    const text = `${consequences[duty]}. ${errorText(error)}`;
    return [{ duty, text, isRefused: isRefusal(error), isRefusedByAll: errors.every(isRefusal) }];
  }

  async #policyWarnings({ from, past }: StandbyState, limit: Deadline): Promise<Finding[]> {
    try {
      const warnings = this.#config.archives.policyWarnings({ url: from, timeline: past });
      return (await this.#within(warnings, limit)).map((text) => ({ text }));
    } catch (error) {
      const text = "the --backup-keep flags were not compared with the primary's recovery window";
      return [{ text: `${text}. ${errorText(error)}` }];
    }
  }

  /** Opens the followed archive. An unmounted directory is refused, because it would pass every probe. */
  async #openFollowed({ from, past }: StandbyState): Promise<ObjectStore> {
    const store = await this.#open(from);
    await requireArchive(store, { target: from, knownPast: () => past });
    return store;
  }

  async #open(url: string): Promise<ObjectStore> {
    const opened = await this.#config.open?.(url);
    if (opened !== undefined) return abortableStore(opened.store, this.#stopping.signal);
    throw new ArchiveError("store_refused", "This node cannot open archives");
  }

  #within<Result>(work: Promise<Result>, { deadlineMs }: Deadline): Promise<Result> {
    const { clock } = this.#config;
    return withTimeLimit(work, {
      clock,
      limitMs: Math.max(0, deadlineMs - clock.monotonicMs()),
      failure: () => new ArchiveError("store_unavailable", "The archive has not responded in time"),
    });
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof ArchiveError && error.code === "store_refused";
}
