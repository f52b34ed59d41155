/**
 * An archiver's right to change the replicated state of its archive.
 *
 * Every change is a compare-and-set on the epoch and the timeline, so the right ends with the next node's claim.
 *
 * @module
 */
import { coverageMark, raceWindow } from "../../../storage/env/mod.ts";
import {
  type ArchiveState,
  type EventText,
  type MetaProposer,
  ShardError,
  unlessAborted,
} from "../../../sharding/backup/mod.ts";
import type { ArchivingNode } from "./archive_context.ts";

type Proposer = Pick<ArchivingNode, "clock"> & { readonly control: MetaProposer };

/** The time limit for a proposal to the meta group. */
export const proposalMsMax = 5_000;

/** A claim on one timeline. */
export class ArchiveClaim {
  readonly #node: Proposer;
  readonly #ending = new AbortController();
  #state: ArchiveState;

  constructor(node: Proposer, state: ArchiveState) {
    this.#node = node;
    this.#state = state;
  }

  /** The state with all changes that were acknowledged. This node's replica of the meta group may lag behind it. */
  get state(): ArchiveState {
    return this.#state;
  }

  /** Aborted when the claim ends. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /** Aborts all work under the claim. */
  end(reason: Error = new ShardError("not_archiver", "This node is no longer the archiver")): void {
    this.#ending.abort(reason);
  }

  /** Commits a change. If the meta group refuses it, the claim ends. @throws {ShardError} */
  async commit(set: Partial<ArchiveState>, event?: EventText): Promise<void> {
    const propose = (): Promise<boolean> => changeArchive(this.#node, this.#state, { set, event });
    if (await unlessAborted(this.signal, propose)) this.#state = { ...this.#state, ...set };
    else this.end();
    this.signal.throwIfAborted();
  }
}

/**
 * Changes the state of an archive, or removes it if `set` is absent.
 *
 * @returns False if the epoch or the timeline is no longer the expected one. @throws {ShardError}
 */
export async function changeArchive(
  { control, clock }: Proposer,
  { target, epoch, past }: Pick<ArchiveState, "target" | "epoch" | "past">,
  { set, event, limitMs = proposalMsMax }: {
    readonly set?: Partial<ArchiveState>;
    readonly event?: EventText;
    readonly limitMs?: number;
  },
): Promise<boolean> {
  const command = { kind: "archive", change: { target, epoch, past, set }, event } as const;
  await raceWindow("archive state");
  const { isDone } = await control.propose(command, { deadlineMs: clock.monotonicMs() + limitMs });
  coverageMark("race lost: archive state", !isDone);
  return isDone;
}
