/**
 * `/v1/hot`: the shards, prefixes and keys that clients ask for most, on all nodes.
 *
 * @module
 */
import { NodeQuestion } from "../../forwarding/node_question.ts";
import { type Route, route } from "../../middleware/route.ts";
import { traits } from "../../middleware/route_traits.ts";
import type { RequestServer } from "../../middleware/serve.ts";
import { type HotNames, mergedRates, type Rates } from "../../telemetry/hot_keys.ts";
import { integerText } from "../../wire/fields.ts";
import { keyDetails, prefixDetails } from "../../wire/keys.ts";
import {
  described,
  keyProperties,
  listSchema,
  objectSchema,
  prefixProperties,
} from "../../wire/schemas.ts";

const askMsMax = 500;
const countDefault = 10;

const perSecond = described("number", "Estimated requests per second over the last 30 seconds");

/** Routes of what is asked for most. */
export function hotRoutes(server: RequestServer): readonly Route[] {
  const { context, hotKeys } = server;
  const { cluster, clock } = context;
  const question = new NodeQuestion<null, HotNames>(context, {
    kind: "hot",
    async answer() {
      const all = [hotKeys.top(clock.monotonicMs()), ...await server.fronts?.hot() ?? []];
      const merged = (name: keyof HotNames) => mergedRates(all.map((names) => names[name]));
      return { keys: merged("keys"), prefixes: merged("prefixes") };
    },
  });

  return [route({
    method: "GET",
    path: "/v1/hot",
    operation: "getHot",
    traits: traits.localRead,
    access: "token",
    tag: "Monitoring",
    summary: "List the most requested keys and prefixes",
    responseHeaders: ["Ankylo-Cut"],
    query: { limit: integerText(1, 100) },
    answer: objectSchema("Hot", {
      keys: listSchema(objectSchema("HotKey", { ...keyProperties, shard: "integer", perSecond })),
      prefixes: listSchema(objectSchema("HotPrefix", { ...prefixProperties, perSecond })),
    }),
    async handle(exchange, { limit = countDefault }) {
      const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + askMsMax);
      const all = [...(await question.ask(null, deadlineMs)).values()];
      const { rights } = exchange.caller;
      exchange.response.isCut = !rights.covers("read", {});
      // A right that has a prefix as a key has all keys under it.
      const readable = (rates: Rates) => rates.filter(([name]) => rights.has("read", name));
      const shown = <Shown>(rates: readonly Rates[], show: (name: string) => Shown) =>
        mergedRates(rates.map(readable)).slice(0, limit).map(([name, perSecond]) => ({
          ...show(name),
          perSecond: Math.round(perSecond * 10) / 10,
        }));
      return exchange.answerObject({
        keys: shown(all.map(({ keys }) => keys), (key) => ({
          ...keyDetails(key),
          shard: cluster.shardMap.idOf(cluster.shardMap.shardOf(key)),
        })),
        prefixes: shown(all.map(({ prefixes }) => prefixes), prefixDetails),
      });
    },
  })];
}
