/**
 * The messages of a clean stop (`clean_stop.ts`), on the node that stops and on those that respond.
 *
 * A _notice_ goes to all connected members. It requests or releases a write pause, and the response says whether the
 * member is stopping too. A _flush_ asks one member to bring an archive up to date.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { withTimeLimit } from "../../../storage/env/mod.ts";
import {
  jsonKind,
  knownMembers,
  machineOf,
  type Member,
  untilStopped,
} from "../../../sharding/backup/mod.ts";
import { type FlushProgress, type FlushRequest, ignoreOperational } from "./archive_flush.ts";
import type { ArchivingNode } from "./archive_context.ts";
import type { ArchiverReadiness } from "./archiver.ts";
import type { PauseRequest, WritePause } from "./write_pause.ts";
import type { Archives } from "./archives.ts";

/** What a stopping node tells the others. On the wire. */
export interface StopNotice {
  /** The write pause to apply. Absent if writes may continue. */
  readonly hold?: PauseRequest;
  /** By target: the version up to which the sender has completed the archive. */
  readonly archived?: Readonly<Record<string, number>>;
}

/** The response to a {@linkcode StopNotice}. On the wire. */
export interface PeerState {
  readonly isStopping: boolean;
  /** Set if a write from before the pause is still in progress. */
  readonly isWriting: boolean;
  readonly acknowledgedVersion: number;
  /** By target: how soon the node could write to each of its archives. */
  readonly standings: Readonly<Record<string, ArchiverReadiness>>;
}

/** A connected member, or this node. */
export interface Peer {
  readonly member: Member;
  /** Absent if the member has not responded. */
  readonly state?: PeerState;
  /** Set if the member has sent nothing at all for `silentMs`. */
  readonly isSilent: boolean;
  /** Set if the member is expected to keep voting after this node has stopped. */
  readonly isStaying: boolean;
}

/** Dependencies of {@linkcode StopPeers}. */
export interface StopPeersConfig {
  readonly node: ArchivingNode;
  readonly writes: WritePause;
  readonly archives: Pick<Archives, "standings" | "flush">;
}

const noticeKind = jsonKind<StopNotice, PeerState>("stop_notice", { isForMembers: true });
const flushKind = jsonKind<FlushRequest, FlushProgress>("archive_flush", { isForMembers: true });

const responseMsMax = 1_000;
/** The least wait for a response, even after the deadline. A node without a response counts as stopping. */
const responseMsMin = 200;
const silentMs = 3_000;
/** Time for which a response waits for the writes in progress. */
const writesMsMax = 200;
const writesPollMs = 5;
/** Time for the response to a flush, after its wait. */
const flushMarginMs = 250;

/** Sends and serves the messages of a clean stop. */
export class StopPeers {
  readonly #config: StopPeersConfig;
  readonly #completed = new Map<string, { readonly version: number; readonly atMs: number }>();
  /** Aborted, and replaced, whenever another node reports a completed archive. */
  #completion = new AbortController();

  constructor(config: StopPeersConfig) {
    const { node: { calls, metaGroup, identity }, archives } = this.#config = config;
    calls.handle(
      noticeKind,
      metaGroup,
      (notice, _, source) => this.#receiveNotice(notice, source ?? identity.nodeId),
    );
    calls.handle(flushKind, metaGroup, (request) => archives.flush(request));
  }

  /** Returns the last report of another node that it has completed an archive. */
  completed(target: string): { readonly version: number; readonly atMs: number } | undefined {
    return this.#completed.get(target);
  }

  /** Sends a notice to this node and all connected members, and collects their states. */
  survey(notice: StopNotice, deadlineMs: number): Promise<readonly Peer[]> {
    const { machine, identity, channel, clock, calls, metaGroup: group } = this.#config.node;
    const call = { kind: noticeKind, group, question: notice, isUrgent: true };
    const members = knownMembers(machine, identity);
    const own = members.find(({ nodeId }) => nodeId === identity.nodeId);
    const nowMs = clock.monotonicMs();
    const limitMs = Math.min(Math.max(deadlineMs, nowMs + responseMsMin), nowMs + responseMsMax);
    const present = members.filter((member) =>
      member === own || channel.isConnected(member.nodeId)
    );
    return Promise.all(present.map(async (member): Promise<Peer> => {
      const { nodeId } = member;
      if (member === own) {
        const state = await this.#receiveNotice({ hold: notice.hold }, nodeId);
        return { member, state, isSilent: false, isStaying: false };
      }
      const isSilent = clock.monotonicMs() - channel.heardAtMs(nodeId) > silentMs;
      const state = await calls.atNode(nodeId, call, { deadlineMs: limitMs }).catch(
        ignoreOperational,
      );
      // The threads of a process stop together.
      const isSibling = own !== undefined && machineOf(own) === machineOf(member);
      const isStaying = !isSibling && state?.isStopping === false;
      return { member, state, isSilent, isStaying };
    }));
  }

  /** Asks a node to flush an archive. Returns undefined without a response, or once another node has completed one. */
  async flush(nodeId: NodeId, request: FlushRequest): Promise<FlushProgress | undefined> {
    const { node: { calls, metaGroup: group, identity, clock }, archives } = this.#config;
    const limitMs = request.waitMs + flushMarginMs;
    const call = { kind: flushKind, group, question: request };
    const progress = nodeId === identity.nodeId
      ? archives.flush(request)
      : calls.atNode(nodeId, call, { deadlineMs: clock.monotonicMs() + limitMs });
    const unlessCompleted = untilStopped(progress, this.#completion.signal);
    return await withTimeLimit(unlessCompleted, { clock, limitMs }).catch(ignoreOperational);
  }

  /** Applies a notice, and waits briefly for the writes in progress if it pauses them. */
  async #receiveNotice({ hold, archived }: StopNotice, source: NodeId): Promise<PeerState> {
    const { node: { clock }, writes, archives } = this.#config;
    writes.set(source, hold);
    const atMs = clock.monotonicMs();
    if (archived !== undefined) {
      for (const [target, version] of Object.entries(archived)) {
        const known = this.#completed.get(target)?.version ?? 0;
        this.#completed.set(target, { version: Math.max(known, version), atMs });
      }
      this.#completion.abort();
      this.#completion = new AbortController();
    }
    while (hold !== undefined && writes.isWriting && clock.monotonicMs() - atMs < writesMsMax) {
      await clock.sleep(writesPollMs);
    }
    const { isStopping, isWriting, acknowledgedVersion } = writes;
    return { isStopping, isWriting, acknowledgedVersion, standings: archives.standings() };
  }
}
