/**
 * Stops chosen commands just before they are proposed, so that a test can act between a read and its commit.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Command } from "../../../sharding/shard/api/database.ts";
import { LocalDatabase } from "../../../sharding/shard/database_local.ts";
import type { Scheduler } from "../time/scheduler.ts";

const waitMsMax = 20_000;

/** Intercepts the commands of all nodes until it is disposed. */
export class HeldCommands {
  readonly #scheduler: Scheduler;
  readonly #run = LocalDatabase.prototype.run;
  readonly #batch = LocalDatabase.prototype.batch;
  readonly #arrived = Promise.withResolvers<void>();
  readonly #released = Promise.withResolvers<void>();
  readonly #results: Promise<unknown>[] = [];
  #isHolding = true;

  constructor(
    scheduler: Scheduler,
    isHeld: (command: Command) => boolean = () => true,
    { holdsBatches = false } = {},
  ) {
    this.#scheduler = scheduler;
    const run = this.#run;
    const batch = this.#batch;
    const intercept = <Result>(
      isChosen: () => boolean,
      propose: () => Promise<Result>,
    ): Promise<Result> => {
      if (!this.#isHolding || !isChosen()) return propose();
      const result = this.#released.promise.then(propose);
      this.#results.push(result);
      this.#arrived.resolve();
      return result;
    };
    LocalDatabase.prototype.run = function (command, options) {
      return intercept(() => isHeld(command), () => run.call(this, command, options));
    };
    LocalDatabase.prototype.batch = function (operations, options) {
      return intercept(() => holdsBatches, () => batch.call(this, operations, options));
    };
  }

  /** Lets time pass until a command is held. Later ones then pass, unless `keepsHolding` is set. */
  async untilHeld({ keepsHolding = false } = {}): Promise<void> {
    await this.#scheduler.until(this.#arrived.promise, waitMsMax);
    this.#isHolding = keepsHolding;
  }

  /** Proposes the held commands, and waits for their results. Rejects if one has none, such as after its deadline. */
  async release(): Promise<void> {
    ok(this.#results.length > 0, "No command was held");
    this.#isHolding = false;
    this.#released.resolve();
    await this.#scheduler.until(Promise.all(this.#results), waitMsMax);
  }

  [Symbol.dispose](): void {
    LocalDatabase.prototype.run = this.#run;
    LocalDatabase.prototype.batch = this.#batch;
  }
}
