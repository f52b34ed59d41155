/**
 * Exchange of content between members: each gives the others what their damaged blocks held.
 *
 * The tree asks piece by piece (`storage/mvcc/range_content.ts`). Every piece may come from another member, so
 * members that are damaged in different places help each other. Only keys that are damaged on all of them
 * are lost.
 *
 * @module
 */
import type { NodeId, RaftGroup } from "../../consensus/mod.ts";
import type { Clock } from "../../storage/env/mod.ts";
import {
  type ContentRequest,
  type Engine,
  readWithoutBlocking,
  type TableRepairOutcome,
} from "../../storage/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { type CallKind, type GroupCalls, jsonKind } from "../../sharding/shard/rpc/group_calls.ts";

/** Dependencies of {@linkcode ContentExchange}. */
export interface ContentExchangeConfig {
  readonly engine: Pick<Engine, "content" | "repair">;
  readonly group: Pick<
    RaftGroup<unknown>,
    "groupId" | "isLeader" | "leaderId" | "observe" | "whenApplied"
  >;
  readonly calls: Pick<GroupCalls, "handle" | "atNode">;
  readonly clock: Clock;
}

/** Asks a member for a piece of its content, once it has applied the entry that the piece is of. */
const contentKind: CallKind<ContentRequest, Uint8Array> = {
  ...jsonKind<ContentRequest, Uint8Array>("replica_content", { isForMembers: true }),
  answer: { encode: (bytes) => bytes, decode: (bytes) => bytes },
};

const pieceMsMax = 2_000;
/** The speed of raft snapshots: clients get the rest of disk and network. */
const bytesPerMs = 65_536;

/** Gives content to other members, and repairs this one with theirs. */
export class ContentExchange {
  readonly #config: ContentExchangeConfig;
  #isStopped = false;

  constructor(config: ContentExchangeConfig) {
    this.#config = config;
  }

  /** Starts to answer other members. @param met Is told of errors: this member may be damaged too. */
  start(met: (error: unknown) => void): void {
    const { calls, group, engine } = this.#config;
    calls.handle(contentKind, group, async (request, options) => {
      await group.whenApplied(request.index, options);
      try {
        return await readWithoutBlocking(() => engine.content(request));
      } catch (error) {
        met(error);
        throw error;
      }
    });
  }

  /** Ends a running repair at its next piece. */
  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Repairs the damaged blocks of this member's tables.
   *
   * @param members Those that are asked, the best one first.
   * @throws {StorageError} @throws {ConsensusError} @throws {PeerCallError} of the last member.
   */
  repair(members: readonly NodeId[]): Promise<TableRepairOutcome> {
    const order = [...members];
    return this.#config.engine.repair((request) => this.#ask(order, request));
  }

  async #ask(order: NodeId[], question: ContentRequest): Promise<Uint8Array> {
    const { calls, group, clock } = this.#config;
    let failure: unknown = new ShardError("no_leader", "Cannot repair: there is no other member");
    for (const nodeId of [...order]) {
      if (this.#isStopped) {
        throw new ShardError("stopped", "Cannot repair: the node is shutting down");
      }
      const deadlineMs = clock.monotonicMs() + pieceMsMax;
      try {
        const call = { kind: contentKind, group, question };
        const bytes = await calls.atNode(nodeId, call, { deadlineMs });
        await clock.sleep(bytes.length / bytesPerMs);
        return bytes;
      } catch (error) {
        failure = error;
        // It is the last one to be asked for the next piece.
        order.push(...order.splice(order.indexOf(nodeId), 1));
      }
    }
    throw failure;
  }
}
