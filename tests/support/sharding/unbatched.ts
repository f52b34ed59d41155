/**
 * Reaches the second path of a batch, which otherwise only deferred and refused operations take.
 *
 * @module
 */
import { BatchSubmitter } from "../../../sharding/shard/writes/batch_commands.ts";

/** Has every node run each operation of a batch as a command of its own, until the result is disposed. */
export function withoutBatchCommands(): Disposable {
  const { commandsFor } = BatchSubmitter.prototype;
  BatchSubmitter.prototype.commandsFor = () => undefined;
  return { [Symbol.dispose]: () => void (BatchSubmitter.prototype.commandsFor = commandsFor) };
}
