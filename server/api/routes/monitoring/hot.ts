/**
 * `/v1/hot`: the shards, prefixes and keys that clients ask for most, and the keys that they
 * compete for, on all nodes.
 *
 * @module
 */
import { staleVersionMin } from "../../../requests/access/history_bounds.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import { route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { keyEventWindowMs, mergedRates, type Rates, withoutRare } from "../../../node/mod.ts";
import type { HotNames } from "../../../telemetry/hot_keys.ts";
import { integerText } from "../../../formats/fields.ts";
import { keyDetails, prefixDetails } from "../../../formats/keys.ts";
import {
  described,
  keyProperties,
  listSchema,
  objectSchema,
  prefixProperties,
} from "../../../formats/schemas.ts";
import { rounded } from "../../../telemetry/load_series.ts";

type NodeNames = HotNames & { readonly lockWaits: Rates };

const askMsMax = 500;
const countDefault = 10;

const perSecond = described("number", "Estimated requests per second over the last 30 seconds");

export const hotSchema = objectSchema("Hot", {
  keys: listSchema(objectSchema("HotKey", { ...keyProperties, shard: "integer", perSecond })),
  prefixes: listSchema(objectSchema("HotPrefix", { ...prefixProperties, perSecond })),
  contended: listSchema(objectSchema("ContendedKey", {
    ...keyProperties,
    shard: "integer",
    failedChecksPerSecond: described("number", "Writes whose check of this key failed"),
    lockWaitsPerSecond: described(
      "number",
      "Writes that found this key locked or queued for it",
    ),
  })),
});

/** Routes of what is asked for most. */
export function hotRoutes(server: RequestServer) {
  const { context, hotKeys } = server;
  const { cluster, clock, node } = context;
  const question = new NodeQuestion<null, NodeNames>(context, {
    kind: "hot",
    async answer() {
      const all = [hotKeys.top(clock.monotonicMs()), ...await server.fronts?.hot() ?? []];
      const merged = (name: keyof HotNames) => mergedRates(all.map((names) => names[name] ?? []));
      return {
        keys: merged("keys"),
        prefixes: merged("prefixes"),
        failedChecks: withoutRare(merged("failedChecks")),
        lockWaits: node.lockWaits(),
      };
    },
  });

  return [route({
    method: "GET",
    path: "/v1/hot",
    operation: "getHot",
    traits: traits.localRead,
    access: "token",
    tag: "Monitoring",
    summary: "List the most requested keys and prefixes, and contended keys",
    responseHeaders: ["Ankylo-Cut"],
    query: { limit: integerText(1, 100) },
    answer: hotSchema,
    async handle(exchange, { limit = countDefault }) {
      const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + askMsMax);
      // The window may still have the keys of a previous tenant.
      const isTooNew =
        staleVersionMin(exchange.caller) > cluster.nowMicros() - 1_000 * keyEventWindowMs;
      const all = isTooNew ? [] : [...(await question.ask(null, deadlineMs)).values()];
      const { rights } = exchange.caller;
      exchange.response.isCut = isTooNew || !rights.covers("read", {});
      // A right that has a prefix as a key has all keys under it.
      const readable = (rates: Rates) => rates.filter(([name]) => rights.has("read", name));
      const ratesOf = (name: keyof NodeNames) =>
        mergedRates(all.map((names) => readable(names[name] ?? [])));
      const located = (key: string) => ({
        ...keyDetails(key),
        shard: cluster.shardMap.idOf(cluster.shardMap.shardOf(key)),
      });
      const shown = <Shown>(rates: Rates, show: (name: string) => Shown) =>
        rates.slice(0, limit).map(([name, rate]) => ({ ...show(name), perSecond: rounded(rate) }));
      const conflicts = [ratesOf("failedChecks"), ratesOf("lockWaits")];
      const [failedChecks, lockWaits] = conflicts.map((rates) => new Map(rates));
      return exchange.answerObject({
        keys: shown(ratesOf("keys"), located),
        prefixes: shown(ratesOf("prefixes"), prefixDetails),
        contended: mergedRates(conflicts).slice(0, limit).map(([key]) => ({
          ...located(key),
          failedChecksPerSecond: rounded(failedChecks.get(key)),
          lockWaitsPerSecond: rounded(lockWaits.get(key)),
        })),
      });
    },
  })];
}
