/**
 * Checks that other data nodes could take over an archive. Backups and fencing otherwise end with the archiver, while
 * the cluster keeps accepting writes.
 *
 * Only a node that says so counts as lacking the archive. One that is restarting therefore raises no alarm.
 *
 * @module
 */
import { ignoreCallFailure } from "../../../consensus/mod.ts";
import { archiveOf, jsonKind } from "../../../sharding/backup/mod.ts";
import type { ArchivingNode } from "./archive_context.ts";
import type { ArchiveTargets } from "./archive_targets.ts";

/** Asks a node whether it was started without an archive. */
const lacksArchiveKind = jsonKind<string, boolean>("lacks_archive", { isForMembers: true });

const responseMsMax = 2_000;

/** Sends and serves the check on one node. */
export class ArchiverRedundancy {
  readonly #node: ArchivingNode;
  readonly #targets: ArchiveTargets;
  readonly #threats = new Map<string, string>();

  constructor(node: ArchivingNode, targets: ArchiveTargets) {
    this.#node = node;
    this.#targets = targets;
    node.calls.handle(
      lacksArchiveKind,
      node.metaGroup,
      (target) => Promise.resolve(this.#lacks(target)),
    );
  }

  /** Returns the finding of the last check. */
  threatTo(target: string): string | undefined {
    return this.#threats.get(target);
  }

  /** Asks the data nodes about an archive to which this node writes. */
  async check(target: string): Promise<void> {
    const nodes = this.#node.machine.state.members
      .filter(({ role, machine, isExpected }) =>
        role === "data" && machine === undefined && !isExpected
      );
    const responses = await Promise.all(nodes.map(({ nodeId }) => this.#ask(nodeId, target)));
    const lacking = nodes.filter((_, index) => responses[index]).map(({ name }) => name);
    // While a majority has the archive, so has a node of every quorum.
    if (lacking.length === 0 || 2 * lacking.length < nodes.length) {
      return void this.#threats.delete(target);
    }
    this.#threats.set(
      target,
      "backups and fencing end if the nodes that have this archive fail: " +
        `add it to --archive on ${lacking.join(", ")}`,
    );
  }

  async #ask(nodeId: number, target: string): Promise<boolean> {
    const { identity, channel, calls, clock, metaGroup: group } = this.#node;
    if (nodeId === identity.nodeId || !channel.isConnected(nodeId)) return false;
    const call = { kind: lacksArchiveKind, group, question: target };
    const deadlineMs = clock.monotonicMs() + responseMsMax;
    return await calls.atNode(nodeId, call, { deadlineMs }).catch(ignoreCallFailure) ?? false;
  }

  #lacks(target: string): boolean {
    const { archives } = this.#node.machine.state;
    // A node that is catching up may have yet to adopt it. An unregistered URL may be the same archive after a move.
    return archiveOf(archives, target) !== undefined &&
      this.#targets.all.every((own) => own.target !== target && archiveOf(archives, own.target));
  }
}
