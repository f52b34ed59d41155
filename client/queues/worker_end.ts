/**
 * Reports a worker that has failed while nothing waits for its `done`.
 *
 * An unhandled rejection would end a process that has other work, and silence would let one without exit with 0. So this
 * prints the reason and sets the exit code, which is withdrawn if the program looks at the failure later.
 *
 * @module
 */

/** Node, Deno and Bun have this global. */
interface Runtime {
  readonly process?: { exitCode?: number | string | null };
}

const failedExitCode = 1;
const unobserved = new Set<Promise<void>>();
let hasSetExitCode = false;

/** Returns the promise `done` of a worker's loop. It never causes an unhandled rejection. */
export function observableEnd(
  running: Promise<void>,
  onUnobserved: (error: unknown) => void,
): Promise<void> {
  let isObserved = false;
  const done = running.then();
  done.catch((error) => {
    if (isObserved) return;
    unobserved.add(done);
    updateExitCode();
    onUnobserved(error);
  });
  const then: typeof done.then = (onEnded, onFailed) => {
    isObserved = true;
    if (unobserved.delete(done)) updateExitCode();
    return running.then(onEnded, onFailed);
  };
  // `await` bypasses the `then` of a promise whose constructor is `Promise`.
  return Object.defineProperties(done, { then: { value: then }, constructor: { value: Object } });
}

function updateExitCode(): void {
  const { process } = globalThis as Runtime;
  if (!process) return;
  if (unobserved.size > 0 && !process.exitCode) {
    process.exitCode = failedExitCode;
    hasSetExitCode = true;
  } else if (unobserved.size === 0 && hasSetExitCode) {
    if (process.exitCode === failedExitCode) process.exitCode = 0;
    hasSetExitCode = false;
  }
}
