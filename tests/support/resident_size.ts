/**
 * Replaces the size of the test's process. It depends on earlier tests, and throttles an application with a memory limit.
 *
 * @module
 */

/** Reports a resident size until it is disposed of. */
export function residentSize(rss: number): Disposable {
  const { memoryUsage } = Deno;
  Deno.memoryUsage = () => ({ ...memoryUsage(), rss });
  return { [Symbol.dispose]: () => void (Deno.memoryUsage = memoryUsage) };
}
