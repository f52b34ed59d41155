/**
 * Mock nodes that fall silent, and a faster time in which to wait for them.
 *
 * @module
 */

/** Never responds, like a frozen process. */
export function noResponse({ signal }: RequestInit = {}): Promise<Response> {
  return new Promise((_, reject) => {
    signal?.throwIfAborted();
    signal?.addEventListener("abort", () => reject(signal.reason));
  });
}

/** Responds with the start of a body, and never sends the rest. */
export function stalledBody(
  { signal }: RequestInit = {},
  { start = "{", headers = {} }: { start?: string; headers?: Record<string, string> } = {},
): Promise<Response> {
  const body = new ReadableStream({
    start(controller) {
      controller.enqueue(new TextEncoder().encode(start));
      signal?.addEventListener("abort", () => controller.error(signal.reason));
    },
  });
  return Promise.resolve(new Response(body, { headers }));
}

/** Runs the ticks of liveness probes without delay, so mocks must respond without I/O. */
export function fastTicks(): Disposable {
  const { setInterval: set } = globalThis;
  globalThis.setInterval =
    ((run: () => void, delayMs: number) => set(run, delayMs === 250 ? 0 : delayMs)) as typeof set;
  return { [Symbol.dispose]: () => void (globalThis.setInterval = set) };
}

/** Makes timeouts and `performance.now()` a hundred times as fast. */
export function fastTimeouts(): Disposable {
  const [{ setTimeout: set }, { now }] = [globalThis, performance];
  const startMs = performance.now();
  performance.now = () => startMs + 100 * (now.call(performance) - startMs);
  globalThis.setTimeout = ((run: () => void, delayMs = 0) => set(run, delayMs / 100)) as typeof set;
  return {
    [Symbol.dispose]() {
      globalThis.setTimeout = set;
      performance.now = now;
    },
  };
}
