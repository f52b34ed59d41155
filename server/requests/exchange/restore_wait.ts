/**
 * Delays requests with a session or a cursor on a node that cannot tell yet whether a restore has discarded them.
 *
 * A node learns that from its own replicas, or from the first report or response of another. Answering earlier would
 * advance the session past the discarded versions, and the client would never notice its lost writes.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "./exchange.ts";
import { parseSession } from "./request_parsing.ts";

const pollMs = 20;

/** Resolves once the node knows, and has checked the session. @throws {RequestError} `version_abandoned`, `no_leader`. */
export async function whenRestoreKnown(exchange: Exchange): Promise<void> {
  const { database, clock, closing } = exchange.context;
  const query = new URLSearchParams(exchange.query);
  // The replica that serves a stale read checks the version of its session, but not the site.
  const isStaleRead = exchange.request.method === "GET" &&
    (query.get("consistency") ?? "linearizable") !== "linearizable";
  const given = exchange.header("ankylo-session");
  const session = isStaleRead && given?.endsWith("0000") ? null : given;
  if (session === null && !query.has("cursor")) return;
  while (database.isRestoreUnknown === true) {
    if (closing.aborted || clock.monotonicMs() + pollMs >= exchange.deadlineMs) {
      const message = "Cannot check the session or cursor: the node has not heard from any shard";
      throw new RequestError("no_leader", message);
    }
    await clock.sleep(pollMs);
  }
  if (session !== null) parseSession(session, database);
}
