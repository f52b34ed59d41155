/**
 * Erases a removed tenant on all members, and reports whatever still keeps its data.
 *
 * @module
 */
import {
  type Catalog,
  type Erasure,
  linksOf,
  overlaps,
  spelledPrefix,
  type TraceKind,
  treeKeyOf,
  userKeyOf,
} from "../../../node/mod.ts";
import { readTrailFile, trailFiles } from "../../../requests/access/audit_seals.ts";
import { askMembers, NodeQuestion } from "../../../requests/context/node_question.ts";
import { escaped } from "../../../requests/pipeline/audit_subject.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { keyShown, keyText } from "../../../formats/keys.ts";
import type { ClusterHolders } from "../admin/cluster_holders.ts";
import type { LogPurge } from "../admin/log_purge.ts";

/** Something that still has data of an erased tenant. */
export interface Remnant {
  readonly kind:
    | TraceKind
    | "auditLog"
    | "raftLog"
    | "node"
    | "pin"
    | "archive"
    | "standby"
    | "link"
    | "failedIndex";
  /** The members, or the ID of the pin, archive, standby, link or index. */
  readonly names: readonly string[];
  /** What it keeps, and how that ends. */
  readonly reason: string;
}

type LocalKind = TraceKind | "auditLog";

/** The response of a member. */
interface Report {
  readonly kinds: readonly LocalKind[];
  readonly failure?: string;
}

const afterRetention = "erase again after the cluster's retention period";
const reasons: Readonly<Record<LocalKind, string>> = {
  values: "old versions are still needed; end the pins, or let archives and links catch up",
  indexEntries: "index entries of those versions",
  claims: `unique indexes name the keys; ${afterRetention}`,
  expiries: `the expiry index names the keys; ${afterRetention}`,
  changeLog: `the change log names the keys; ${afterRetention}`,
  idempotencyRecords: "results that are kept for retries may contain keys and values; " +
    "erase again after 10 minutes",
  leases: `leases name the keys; revoke any that remain, and ${afterRetention}`,
  linkRecords:
    `a former link has records of the keys; dismiss their conflicts, and ${afterRetention}`,
  shardCopies: "a shard is being split, merged or moved, or is behind; erase again afterwards",
  auditLog: "the audit log names keys until its files are rotated out",
};

/** On the wire between nodes, from protocol 20. */
const questionKind = "erase";
const vacuumMsMax = 86_400_000;
const askMsMax = 10_000;

/** Runs erasures, and takes part in those of other members. */
export class TenantEraser {
  readonly #server: RequestServer;
  readonly #purge: LogPurge;
  readonly #holders: ClusterHolders;
  readonly #question: NodeQuestion<Erasure, Report>;

  constructor(
    server: RequestServer,
    { purge, holders }: { readonly purge: LogPurge; readonly holders: ClusterHolders },
  ) {
    this.#server = server;
    this.#purge = purge;
    this.#holders = holders;
    this.#question = new NodeQuestion(server.context, {
      kind: questionKind,
      answer: (erasure) => this.#eraseHere(erasure),
    });
  }

  /**
   * Returns what remains; nothing if the erasure is complete.
   *
   * @param unconfirmed The members on which a revoked token may have written after the drop.
   * @throws {ShardError}
   */
  async erase(erasure: Erasure, unconfirmed: readonly string[]): Promise<Remnant[]> {
    const { context } = this.#server;
    const deadlineMs = context.clock.monotonicMs() + vacuumMsMax;
    // Followers wait for their leaders, so this member cannot wait for the others first.
    const [own, others] = await Promise.all([
      this.#eraseHere(erasure),
      askMembers<Report>(context, { kind: questionKind, question: erasure, deadlineMs }),
    ]);
    const reports = new Map([[context.config.nodeName, own], ...others]);
    const remnants: Remnant[] = [];
    const add = (kind: Remnant["kind"], names: readonly string[], reason: string): void => {
      if (names.length > 0) remnants.push({ kind, names, reason });
    };
    for (const [kind, reason] of Object.entries(reasons) as [LocalKind, string][]) {
      const keeping = [...reports].filter(([, { kinds }]) => kinds.includes(kind));
      add(kind, keeping.map(([name]) => name), reason);
    }
    const missing = new Set([...unconfirmed, ...this.#question.missingFrom(reports)]);
    add("node", [...missing], "no response; erase again once it is back");
    for (const [name, { failure }] of reports) if (failure) add("node", [name], failure);
    const isHeld = remnants.some(({ kind }) => kind === "values");
    add("raftLog", await this.#purge.run(), "log files contain the writes; erase again");
    for (const { kind, names, reason } of await this.#otherCopies(erasure, isHeld)) {
      add(kind, names, reason);
    }
    return remnants;
  }

  async #otherCopies({ prefix, version }: Erasure, isHeld: boolean): Promise<Remnant[]> {
    const { node, database, clock } = this.#server.context;
    const deadlineMs = clock.monotonicMs() + askMsMax;
    const catalog = await database.catalog({ deadlineMs });
    const { holders } = await this.#holders.list(deadlineMs);
    const { standbys } = await node.upgrade.status({ deadlineMs });
    const shared = holders.filter(({ ageMs }) => ageMs === undefined);
    const pins = holders.filter((holder) =>
      isHeld && holder.version < version && (holder.ageMs !== undefined || holder.kind === "link")
    );
    const failed = catalog.indexes.filter(({ clash }) =>
      clash?.some((key) => key.startsWith(prefix))
    );
    return [{
      kind: "pin",
      names: pins.map(({ id }) => id),
      reason: "older than the drop; see `ankylo vacuum --holders`",
    }, {
      kind: "archive",
      names: shared.filter(({ kind }) => kind === "backup").map(({ owner }) => owner),
      reason: "backups and log segments keep the data until they expire",
    }, {
      kind: "standby",
      names: standbys.map(({ url, clusterId }) => url ?? clusterId),
      reason:
        "it replays the drop, but keeps old versions until it is vacuumed after their retention",
    }, {
      kind: "link",
      names: (linksOf(catalog)?.formerPrefixes ?? []).filter((one) => overlaps(one, prefix))
        .map(keyShown),
      reason:
        "the prefix was linked, so other clusters may have copies; erase the tenant there too",
    }, {
      kind: "failedIndex",
      names: failed.map((index) => keyShown(userKeyOf(spelledPrefix(index)))),
      reason: "a failed unique index names a key; create the index again, or drop it",
    }];
  }

  async #eraseHere(erasure: Erasure): Promise<Report> {
    const { context: { node }, fronts, hotKeys, requestLog, recorder: { usage } } = this.#server;
    const { prefix } = erasure;
    try {
      const kinds = await node.erase(erasure);
      await fronts?.forget(prefix);
      for (const table of [hotKeys, requestLog, usage.statistics]) table.forget(prefix);
      return { kinds: await this.#isAudited(prefix) ? [...kinds, "auditLog"] : kinds };
    } catch (error) {
      return { kinds: [], failure: error instanceof Error ? error.message : String(error) };
    }
  }

  /** Tells whether this node's audit log names a key. The prefixes of rules and permissions do not count. */
  async #isAudited(prefix: string): Promise<boolean> {
    const { trailPlace, clock, config } = this.#server.context;
    if (trailPlace === undefined) return false;
    // These levels log every key, also in base64 and in lines that are not in a file yet.
    if (config.auditLevel === "writes" || config.auditLevel === "all") return true;
    const text = keyText(prefix);
    if (text === undefined) return false;
    const name = new RegExp(`(?<!"prefix":)"${RegExp.escape(escaped(text))}[^"]`);
    const decoder = new TextDecoder();
    for (const first of trailFiles(trailPlace)) {
      if (name.test(decoder.decode(readTrailFile(trailPlace, first)))) return true;
      await clock.yield();
    }
    return false;
  }
}

/**
 * Returns the last version at which a transaction may have read a key of the prefix.
 *
 * @param catalog From before the drop at `version`.
 */
export function readableUntil(
  { prefix, version, hadKeys }: Omit<Erasure, "readableUntil"> & { readonly hadKeys: boolean },
  { drops }: Catalog,
): number {
  if (hadKeys) return version;
  // Each repetition adds a drop, which must not begin another wait.
  return drops.find((drop) => drop.prefix === treeKeyOf(prefix))?.version ?? 0;
}
