/**
 * The queue of the writes that the serving gate delays (`serving_gate.ts`).
 *
 * @module
 */
import type { CommandResult } from "../../sharding/shard/model/command_result.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import type { Clock, Deadline, Timer } from "../../storage/env/mod.ts";
import type { WritePause } from "../backup/archiving/write_pause.ts";

/** Dependencies of {@linkcode WaitingWrites}. */
export interface WaitingWritesConfig {
  readonly clock: Clock;
  readonly pause: WritePause;
  readonly gate: { readonly whyWritesWait: string | undefined };
}

interface WaitingWrite extends Deadline {
  resume(): void;
  reject(error: ShardError): void;
}

const pollMs = 20;

/** Keeps writes until the gate opens, and then resumes them in order of arrival. */
export class WaitingWrites {
  readonly #config: WaitingWritesConfig;
  /** Admission control bounds their number. */
  readonly #writes = new Set<WaitingWrite>();
  #timer: Timer | undefined;

  constructor(config: WaitingWritesConfig) {
    this.#config = config;
    config.pause.observe(() => this.#poll());
  }

  get isEmpty(): boolean {
    return this.#writes.size === 0;
  }

  /** Runs a write once the gate opens. @throws {ShardError} `no_leader` at the deadline, `stopped` at a shutdown. */
  add(run: () => Promise<CommandResult>, { deadlineMs }: Deadline): Promise<CommandResult> {
    const { promise, resolve, reject } = Promise.withResolvers<CommandResult>();
    this.#writes.add({ deadlineMs, resume: () => resolve(Promise.try(run)), reject });
    if (this.#timer === undefined) this.#poll();
    return promise;
  }

  #poll(): void {
    const { clock, pause, gate } = this.#config;
    const nowMs = clock.monotonicMs();
    pause.removeExpired(nowMs);
    for (const write of this.#writes) {
      const reason = gate.whyWritesWait;
      if (reason === undefined) {
        write.resume();
      } else if (pause.isStopping) {
        // Waiting would delay this node's own shutdown.
        write.reject(new ShardError("stopped", "Cannot write: the node is shutting down"));
      } else if (nowMs >= write.deadlineMs) {
        write.reject(new ShardError("no_leader", `Cannot write: ${reason}`));
      } else {
        continue;
      }
      this.#writes.delete(write);
    }
    this.#timer?.cancel();
    this.#timer = this.isEmpty ? undefined : clock.setTimer(pollMs, () => this.#poll());
  }
}
