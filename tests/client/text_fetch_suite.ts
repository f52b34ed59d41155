/**
 * The client's tests, with each call that would bypass `fetch` on Node sent through `textFetch`. The `fetch` of each test
 * serves as the dispatcher. This changes the client for the whole process, so `text_fetch_test.ts` starts one for it.
 *
 * @module
 */
import "../support/invariants.ts";
import { ok } from "node:assert/strict";
import { defaultFetch } from "../../client/runtimes/default_fetch.ts";
import { AnkyloError } from "../../client/core/errors.ts";
import type { Dispatcher } from "../../client/runtimes/node_dispatcher.ts";
import { interpretedStatuses, textFetch, textTransport } from "../../client/runtimes/text_fetch.ts";

type Handler = Parameters<Dispatcher["dispatch"]>[1];
type Dispatched = RequestInit & { readonly origin: string; readonly path: string };

/** These run the client in other processes. */
const excluded = /^(python|mod_runtimes|readme|worker_end|text_fetch)_/;
let deliveredCount = 0;

/** False for stubs, and for responses that need Node's own `fetch`, which `transport_cases.ts` covers. */
function isDeliverable(response: Response): boolean {
  return response instanceof Response && response.status >= 200 &&
    !interpretedStatuses.includes(response.status) && !response.headers.has("content-encoding");
}

/** @param bypass Receives the outcomes that a dispatcher cannot deliver. */
function dispatcherOf(
  send: typeof defaultFetch,
  bypass: (outcome: Response | Promise<never>) => void,
): Dispatcher {
  return {
    async dispatch({ origin, path, method, headers, body }: Dispatched, handler: Handler) {
      const controller = new AbortController();
      const { signal } = controller;
      handler.onRequestStart(controller);
      try {
        const response = await send(origin + path, { method, headers, body, signal });
        if (!isDeliverable(response)) return bypass(response);
        deliveredCount++;
        handler.onResponseStart(controller, response.status, Object.fromEntries(response.headers));
        for await (const chunk of response.body ?? []) handler.onResponseData(controller, chunk);
        handler.onResponseEnd();
      } catch (error) {
        if (error instanceof AnkyloError && !signal.aborted) bypass(Promise.reject(error));
        else handler.onResponseError(controller, (error as Error | undefined)?.cause ?? error);
      }
    },
  };
}

textTransport.of = (given) => (url, init) => {
  const send = given ?? defaultFetch;
  if (url.startsWith("/") || init.signal.aborted) return send(url, init);
  return new Promise((resolve, reject) => {
    textFetch(url, init, dispatcherOf(send, resolve)).then(resolve, reject);
  });
};

const names = [...Deno.readDirSync(new URL(".", import.meta.url))].map(({ name }) => name);
for (const name of names.sort()) {
  if (name.endsWith("_test.ts") && !excluded.test(name)) {
    await import(new URL(name, import.meta.url).href);
  }
}

Deno.test("the responses of these tests came through a dispatcher", () => {
  ok(deliveredCount > 1_000, `only ${deliveredCount} did`);
});
