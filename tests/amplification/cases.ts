/**
 * Lists the cases of all routes of both ports.
 *
 * @module
 */
import { hash } from "node:crypto";
import { etcdHandler } from "../../server/api/etcd/service.ts";
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import { harness } from "../support/server/harness.ts";
import type { Case, Known, Variant } from "./case.ts";
import type { Dataset } from "./datasets.ts";
import { etcdVariants } from "./etcd_variants.ts";
import { httpVariants } from "./http_variants.ts";
import { kvVariants } from "./kv_variants.ts";

/** The declared limits, and then smaller requests in case the node refuses those or needs too long. */
const largestCounts: readonly number[] = [Infinity, 100, 12, 2];

/** Stands in for the node's identifiers while the cases are listed. */
const placeholders: Known = {
  ...{ versionstamp: "", revision: 0n, job: "", deadJob: "", token: "", queue: "" },
  ...{ lease: { id: "", etcdId: 0n }, deliveries: [""], leader: {}, latest: "", partitioned: "" },
};

/** Returns the smallest and the largest request of every form, for each dataset that makes a difference to it. */
export function casesOf(datasets: readonly Dataset[]): Case[] {
  const { server } = harness();
  etcdHandler(server);
  const cases = server.routes.flatMap((route) =>
    variantsOf(route).flatMap(([label, build]) => {
      const needs = new Set<keyof Known>();
      const known = new Proxy(placeholders, {
        get: (target, name: keyof Known) => needs.add(name) && target[name],
      });
      const digest = (dataset: Dataset, count: number): string => {
        const { target, body = "" } = build({ dataset, known, count, position: 0 });
        return target + hash("sha1", body);
      };
      const [first, second] = datasets;
      const smallest = digest(first, 1);
      const hasSizes = digest(first, 2) !== smallest;
      const hasData = digest(second, 1) !== smallest ||
        ["queue", "lease", "deliveries"].some((name) => needs.has(name as keyof Known));
      const isOption = label.includes("+");
      const sizes = !hasSizes
        ? { only: [1] }
        : { ...!isOption && { smallest: [1] }, largest: largestCounts };
      // Restoring a dataset is slow, so queues and the options of writes get only half of them.
      const isNarrow = (isOption && route.method !== "GET") || needs.has("queue");
      const targets = datasets.filter(({ isSpread }, at) =>
        hasData ? isSpread || !isNarrow : at === 0
      );
      return Object.entries(sizes).flatMap(([size, counts]) =>
        targets.map((dataset) => ({
          name: [route.operation, label, size, hasData && dataset.name].filter(Boolean).join(" "),
          ...{ route, dataset, counts, needs, build },
        }))
      );
    })
  );
  // Reads come first, while nothing has to be restored.
  const rankOf = ({ dataset, route, needs }: Case): number =>
    datasets.indexOf(dataset) +
    (route.traits.retry === "always" && !needs.has("queue") && !needs.has("lease")
      ? 0
      : datasets.length);
  return cases.sort((left, right) => rankOf(left) - rankOf(right));
}

function variantsOf(route: RouteDescription): Variant<GeneratedRequest>[] {
  if (route.hasDefaultToken === true) return etcdVariants(route);
  return route.operation.endsWith("Kv") ? kvVariants(route) : httpVariants(route);
}
