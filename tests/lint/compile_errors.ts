/**
 * Mistakes that must not compile, each beside its correct form. This file never runs: the gate's type check fails
 * if an expected error is missing.
 *
 * @module
 */
import type { Unread } from "../../server/config/readers.ts";
import type { None } from "../../server/wire/type_checks.ts";
import type { Unreported } from "../../server/telemetry/request_counts.ts";
import { route, type WorkerRoute, workerRoute } from "../../server/middleware/route.ts";
import { traits } from "../../server/middleware/route_traits.ts";

export type Settings = [
  None<Unread<{ name: "cursorsMax" | "retention" } | { name: "old"; deprecation: "ignored" }>>,
  // @ts-expect-error: Nothing reads the setting.
  None<Unread<{ name: "unread" }>>,
];

export type Counters = [
  None<Unreported<{ http_rate_refused: ["counter", ""]; http_things: ["gauge", ""] }>>,
  // @ts-expect-error: The counter is not in `RequestCounts`, so HTTP workers would not report it.
  None<Unreported<{ http_things: ["counter", ""] }>>,
];

const plain = {
  method: "GET",
  path: "/",
  operation: "",
  summary: "",
  traits: traits.localRead,
} as const;

export const workerRoutes: readonly WorkerRoute[] = [
  workerRoute({
    ...plain,
    handle({ context, response }) {
      context.cluster.nowMicros();
      // @ts-expect-error: An HTTP worker does not know the members.
      context.cluster.members();
      // @ts-expect-error: It has no storage.
      context.node.statistics();
      // @ts-expect-error: It has no peer connections.
      context.peers;
      // @ts-expect-error: The main thread owns the snapshot pins.
      context.database.holders;
      return response.empty(204);
    },
  }),
  // @ts-expect-error: A route of the main thread may use all of those.
  route({ ...plain, handle: ({ response }) => response.empty(204) }),
];
