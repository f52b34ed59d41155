/**
 * The transport over a `fetch`, which chooses its own connections, proxies and certificate authorities.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import type { Transport } from "./transport.ts";

/** @throws {AnkyloError} `invalid` if `tlsCa` is given, because `fetch` has no standard option for it. */
export function fetchTransport(send: typeof fetch, tlsCa?: string): Transport {
  if (tlsCa !== undefined) {
    throw new AnkyloError(
      "invalid",
      "Cannot connect: tlsCa does not apply to fetch; configure fetch itself to trust the CA",
    );
  }
  return {
    send({ url, path, method, headers, body, redirect }) {
      const controller = new AbortController();
      const init: RequestInit = { method, headers, body, signal: controller.signal };
      if (redirect) init.redirect = redirect;
      const abort = (reason: unknown): void => controller.abort(reason);
      try {
        return { reply: Promise.resolve(send(url + path, init)), abort, abandon: abort };
      } catch (error) {
        return { reply: Promise.reject(error), abort, abandon: abort };
      }
    },
    close() {},
  };
}
