/**
 * Stand-ins for the network and the time, for tests of the client.
 *
 * @module
 */
import { memory } from "../../client/memory.ts";

/** A busy machine may need longer than a program would wait. */
export const patient = { timeout: "2m" } as const;

/**
 * Returns a `fetch` that writes down what is asked, before `inner` answers.
 *
 * A client looks for the leader once it is a second old, as on a busy machine. That is left out, unless it is wanted.
 */
export function recorded(inner: typeof fetch = memory(), { withSearch = false } = {}) {
  const asked: { url: string; body: string; headers: Headers }[] = [];
  const send: typeof fetch = (input, init) => {
    if (!withSearch && String(input).endsWith("/v1/shards/map")) {
      return Promise.resolve(new Response(null, { status: 404 }));
    }
    const headers = new Headers(init?.headers);
    asked.push({ url: String(input), body: String(init?.body ?? ""), headers });
    return inner(input, init);
  };
  return { asked, fetch: send };
}

/** Lets a millisecond pass with each look at the time, so that a busy machine ends no call before its first try. */
export function steppedTime(): Disposable {
  const { now } = performance;
  let nowMs = 0;
  performance.now = () => nowMs++;
  return { [Symbol.dispose]: () => void (performance.now = now) };
}
