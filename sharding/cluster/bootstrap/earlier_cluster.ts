/**
 * Looks for signs that a node with an empty data directory has had a cluster before.
 *
 * A node's flags outlive the bootstrap, so founders that all lose their disks would create a second cluster, and so
 * would a single node.
 * Two signs prevent that: a timeline in their archive, and the ask `members`, which members send every second to the
 * peers that they miss (`peer_book.ts`).
 *
 * A member is remembered until the process ends, because `recover-quorum` requires stopping it.
 *
 * @module
 */
import { PeerCallError, type PeerChannel } from "../../../consensus/mod.ts";
import type { Clock, Logger } from "../../../storage/env/mod.ts";
import { unpackBody } from "../../shard/rpc/group_calls.ts";
import type { NodeSettings } from "../state/member_settings.ts";
import { ArchiveCheck, type FounderArchive } from "./archive_check.ts";
import type { MembersQuestion } from "./members_question.ts";

/** What a founder checks before it helps to create a cluster. */
export interface BootstrapChecks {
  /** Time for members of an earlier cluster to make contact. */
  readonly waitMs?: number;
  /** Archives that must have no timeline. */
  readonly archives?: readonly FounderArchive[];
  /** Clusters that the operator has given up; `any` stands for all. */
  readonly replacedIds?: readonly string[];
  /** The operator declares that an unreadable archive has no earlier cluster. */
  readonly isFirstStart?: boolean;
  /** Returns why the coordinator must not accept a founder's settings beside those of the others. */
  whyRefused?(founder: NodeSettings, others: readonly NodeSettings[]): string | undefined;
}

/** The recovery step for a cluster that has surviving members. */
export const quorumAdvice: string =
  "Keep that node's data directory: it may be the last copy. If the cluster " +
  "has no quorum, start its other members with their data; if that is lost, stop the surviving " +
  "node and run `ankylo recover-quorum` on its directory";

const callerCountMax = 16;

/** Collects the signs on one founder. */
export class EarlierCluster {
  readonly #clock: Clock;
  readonly #checks: BootstrapChecks;
  readonly #listeningEndMs: number;
  /** Cluster IDs by peer address. */
  readonly #callers = new Map<string, string>();
  readonly #archives: readonly ArchiveCheck[];

  constructor(
    { channel, clock, logger }: {
      readonly channel: PeerChannel;
      readonly clock: Clock;
      readonly logger: Logger;
    },
    checks: BootstrapChecks = {},
  ) {
    this.#clock = clock;
    this.#checks = checks;
    const { waitMs = 0, archives = [], isFirstStart = false } = this.#isReplaced() ? {} : checks;
    this.#listeningEndMs = clock.monotonicMs() + waitMs;
    const isReplaced = (clusterId?: string): boolean => this.#isReplaced(clusterId);
    this.#archives = archives.map((archive) =>
      new ArchiveCheck(archive, { clock, logger, isFirstStart, isReplaced })
    );
    onCaller(channel, (question) => this.#noteCaller(question));
  }

  /** True once all checks have ended without a sign. A member may still make contact later. */
  get isRuledOut(): boolean {
    return this.#callers.size === 0 && this.#archives.every(({ isPassed }) => isPassed) &&
      this.#clock.monotonicMs() >= this.#listeningEndMs;
  }

  /** Peer addresses of the members that have made contact. */
  get addresses(): readonly string[] {
    return [...this.#callers.keys()];
  }

  /** The sign that was found, and what the operator can do. */
  get obstacle(): string | undefined {
    const [caller] = this.#callers;
    if (caller === undefined) {
      return [...this.#archives.map(obstacleIn), ...this.#archives.map(failureOf)].find(Boolean);
    }
    const [address, clusterId] = caller;
    return `the node at ${address} holds cluster ${clusterId}, which expects a member at this ` +
      `address. Start this node with its data, or with --join ${address} to copy the data. ` +
      `${quorumAdvice}. ${replacementAdvice(clusterId)}`;
  }

  /** Advances the checks of the archives, without waiting for them. */
  checkArchives(): void {
    for (const archive of this.#archives) archive.poll();
  }

  #noteCaller({ clusterId, peerAddress }: Partial<MembersQuestion>): void {
    if (!clusterId || !peerAddress || this.#isReplaced(clusterId)) return;
    if (this.#callers.size < callerCountMax) this.#callers.set(peerAddress, clusterId);
  }

  /** @param clusterId Undefined for an unknown cluster. */
  #isReplaced(clusterId?: string): boolean {
    return this.#checks.replacedIds?.some((id) => id === clusterId || id === "any") === true;
  }
}

/** Returns a list of peer addresses that grows by the members of a cluster that make contact from now on. */
export function withCallers(
  channel: PeerChannel,
  { known, clusterId }: { readonly known: readonly string[]; readonly clusterId?: string },
): readonly string[] {
  const addresses = [...new Set(known)];
  onCaller(channel, ({ clusterId: id, peerAddress: address }) => {
    if (id && id === clusterId && address && !addresses.includes(address)) addresses.push(address);
  });
  return addresses;
}

/** The node's `PeerBook` replaces this handler. */
function onCaller(channel: PeerChannel, note: (question: Partial<MembersQuestion>) => void): void {
  channel.onAsk("members", (body) => {
    note(unpackBody(body));
    throw new PeerCallError("refused", "This node has not joined a cluster yet");
  });
}

function obstacleIn({ target, timeline }: ArchiveCheck): string | undefined {
  if (timeline === undefined) return undefined;
  return `the archive ${target} holds timeline ${timeline.name} of an existing cluster. Start ` +
    "its members with their data; if all of that is lost, stop one node, run `ankylo restore " +
    "--data-dir` there and start it again. " +
    `${replacementAdvice(timeline.clusterId ?? "any")}, or another archive`;
}

function failureOf({ target, failure }: ArchiveCheck): string | undefined {
  if (failure === undefined) return undefined;
  return `the data directory is empty, and the archive ${target}, which may hold an existing ` +
    `cluster, cannot be read: ${failure}. The node keeps trying. If there is no such cluster, ` +
    "start it with --first-start";
}

function replacementAdvice(clusterId: string): string {
  return `To start an empty cluster instead, give its initial members --replace-cluster ${clusterId}`;
}
