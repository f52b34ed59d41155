/**
 * Turns the reads of links into descriptors for the read dispatcher. Each pins its versions, reads, and checks
 * that the tree was not replaced meanwhile. The result lists one response per tree, which `reads.ts` merges.
 *
 * @module
 */
import { type Clock, type Deadline, Slices } from "../../storage/env/mod.ts";
import { ReadTask } from "../../storage/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { reachHere } from "../../sharding/shard/reads/calls.ts";
import type { Router } from "../../sharding/router/router.ts";
import type { LocalDatabase } from "../../sharding/shard/database_local.ts";
import { checkDeadline, resharding } from "../../sharding/shard/model/failures.ts";
import type { GroupCalls } from "../../sharding/shard/rpc/group_calls.ts";
import type { ReplicaView } from "../../sharding/shard/replica/replica_view.ts";
import {
  dispatch,
  isPlaced,
  type ShardCall,
  type ShardRead,
} from "../../sharding/shard/reads/dispatcher.ts";

/** The versions that a read needs. */
export interface Versions {
  /** The newest. It is closed before the read begins. */
  readonly at: number;
  /** The oldest, if it is another. */
  readonly after?: number;
}

/** One tree, or all as one. */
export interface Tree {
  readonly replica: ReplicaView;
  /** The part of all keys that it has, about. */
  readonly share: number;
  readonly task: ReadTask;
}

/** A kind of read. Questions and answers are plain data, with bytes. */
export interface TreeRead<Question extends Versions, Answer> {
  /** On the wire: never rename. */
  readonly name: string;
  /** Set if it never pauses, and looks after the horizons by itself. */
  readonly needsNoHold?: boolean;
  read(question: Question, tree: Tree): Answer | Promise<Answer>;
}

/** Dependencies of {@linkcode Trees}. */
export interface TreesConfig {
  readonly router: Pick<Router, "replica" | "placed">;
  readonly database: Pick<LocalDatabase, "fresh" | "reach" | "withRepair">;
  readonly calls: Pick<GroupCalls, "retry">;
  readonly clock: Clock;
  /** Aborted when the node closes. */
  readonly signal: AbortSignal;
}

/** The holder of what links read, as operators see it. */
const linkHolder = { kind: "link", owner: "read" } as const;

interface Asked<Question> {
  readonly question: Question;
  readonly share: number;
}

/** Runs reads where the data is, and answers those of other nodes. */
export class Trees {
  readonly #config: TreesConfig;

  constructor(config: TreesConfig, kinds: readonly TreeRead<never, unknown>[]) {
    this.#config = config;
    for (const kind of kinds) config.router.placed.holders.serve(this.#descriptor(kind).call);
  }

  /** Returns the answer of each tree. @throws {ShardError} `version_vacuumed` if VACUUM was there before. */
  read<Question extends Versions, Answer>(
    kind: TreeRead<Question, Answer>,
    question: Question,
    { deadlineMs }: Deadline,
  ): Promise<Answer[]> {
    const { database, calls } = this.#config;
    const read = this.#descriptor(kind);
    return database.withRepair(
      { deadlineMs },
      (context) =>
        calls.retry(async () => await dispatch(read, question, context), {
          deadlineMs,
          effect: "read",
        }),
    );
  }

  #descriptor<Question extends Versions, Answer>(
    kind: TreeRead<Question, Answer>,
  ): ShardRead<Question, Answer[]> {
    const call: ShardCall<Asked<Question>, Answer> = {
      name: kind.name,
      answer: (asked, { shard, deadlineMs }) =>
        shard.reads.withRepair({ deadlineMs }, async () => {
          const { replica } = shard;
          await reachHere(shard, asked.question.at, { deadlineMs });
          return await this.#held(kind, asked, { replica, deadlineMs }).finally(() => {
            if (!replica.isServing) throw resharding();
          });
        }),
    };
    return {
      call,
      // A local read is retried too.
      hasOwnRetries: true,
      read: async (question, { replica, placed, deadlineMs }) => {
        const { database } = this.#config;
        if (question.at > replica.closedVersion) await database.reach(question.at, { deadlineMs });
        const answer = await this.#held(kind, { question, share: 1 }, { replica, deadlineMs });
        // From now on only the holders know their catalog.
        if (isPlaced(placed)) throw resharding();
        return [answer];
      },
      gather(question, placed, { deadlineMs }) {
        const shards = placed.shardsOf({});
        const asked = { question, share: 1 / shards.length };
        return Promise.all(shards.map((shard) => shard.ask(call, asked, { deadlineMs })));
      },
    };
  }

  async #held<Question extends Versions, Answer>(
    kind: TreeRead<Question, Answer>,
    { question, share }: Asked<Question>,
    { replica, deadlineMs }: Deadline & { readonly replica: ReplicaView },
  ): Promise<Answer> {
    const { clock, signal } = this.#config;
    const { at, after: version = at } = question;
    const check = () => {
      if (signal.aborted) throw new ShardError("stopped", "Cannot read: the node is shutting down");
      checkDeadline(clock.monotonicMs(), deadlineMs);
      if (held?.isEnded) throw resharding();
    };
    using task = new ReadTask({ slices: new Slices(clock), check });
    const hold = () =>
      kind.needsNoHold ? undefined : replica.hold(linkHolder, { version, readsChanges: true });
    const held = hold();
    try {
      const answer = await kind.read(question, { replica, share, task });
      // A raft snapshot may have put another tree in place: an older one, or one that was vacuumed.
      if (replica.closedVersion < at || held?.isEnded) throw resharding();
      hold()?.release();
      return answer;
    } finally {
      held?.release();
    }
  }
}
