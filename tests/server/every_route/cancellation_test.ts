/**
 * A running node releases everything that cancelled requests have held.
 *
 * @module
 */
import type { RouteDescription } from "../../../server/requests/exchange/route.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { escaped, rootToken, until } from "../../conformance/caller.ts";
import { Nodes } from "../../conformance/nodes.ts";
import { heldByRunningNode } from "../../support/held_resources.ts";
import { untilReleased } from "../../support/leak_check.ts";
import { combinations, isLongRun, testSeed } from "../../support/share.ts";
import { textKey } from "../api/kv_connect/kv_client.ts";
import { cancelMethods, cancelPoints, sendAndCancel } from "./cancelling_client.ts";
import { type PlantedNode, plantedNode, plantLease, writeKeys } from "./planted_node.ts";
import { etcdLeaseId } from "./protobuf_requests.ts";
import { isEndless, requestsOf } from "./requests.ts";
import { Vocabulary } from "./vocabulary.ts";

const setups: Readonly<Record<string, Record<string, string>>> = {
  "four shards": { shards: "4" },
  "HTTP workers": { httpWorkersAlways: "true", httpWorkers: "2" },
};

/** Small requests and responses reserve no memory. */
const uploadedValue = { n: 1, text: "u".repeat(70_000) };
const storedValue = { n: 1, text: "s".repeat(900_000) };

for (const [setup, flags] of Object.entries(setups)) {
  Deno.test(`cancelled requests of every route leave nothing behind, with ${setup}`, {
    ignore: !isLongRun,
  }, async () => {
    await using nodes = new Nodes();
    const planted = await plantedNode(nodes, { flags, isLinked: flags.shards === undefined });
    const { root, known } = planted;
    known.leases.push(await plantLease(root, { area: "b", etcdId: etcdLeaseId }));
    // No wait ends by itself while the test looks.
    const overrides = { value: [{ n: 1 }, uploadedValue], wait: ["5m"] };
    const words = new Vocabulary(new SeededRandom(testSeed), known, overrides);
    let isChanged = true;
    for (const route of planted.routes.toSorted((a, b) => rankOf(a) - rankOf(b))) {
      if (isChanged && route.workload !== undefined) await writeLargeValues(planted);
      isChanged = route.traits.retry !== "always";
      await cancelRequests(planted, { route, words });
      if (mayStayOpen(route)) await cancelAsOperator(planted, { route, words });
    }
  });
}

/** Reads come first, and routes that change the setup come last. */
function rankOf({ access, operation, traits }: RouteDescription): number {
  if (access === undefined || /revoke/i.test(operation)) return 2;
  return traits.retry === "always" ? 0 : 1;
}

async function writeLargeValues({ root }: PlantedNode): Promise<void> {
  await writeKeys(root);
  for (const key of ["db/b/k", `db/b/${textKey("k")}`]) {
    await root.http(`PUT /v1/kv/${escaped(key)}`, { body: storedValue });
  }
}

async function cancelRequests(
  planted: PlantedNode,
  { route, words }: { route: RouteDescription; words: Vocabulary },
): Promise<void> {
  const { random } = words;
  const requests = requestsOf(route, words);
  const ways = combinations({ point: cancelPoints, method: cancelMethods });
  await using connections = new AsyncDisposableStack();
  for (let round = 0; round <= requests.length / 64; round++) {
    const clients = await Promise.all(ways.map(({ point, method }, at) => {
      // The first request is the plainest, and so the most likely to succeed.
      const isPlain = round === 0 && point === "in the response" && requests[0].port === "api";
      const request = requests[isPlain ? 0 : random.below(requests.length)];
      const mayWait = /wait=|lock\/lock|campaign|observe/i.test(request.target);
      const headers = { ...request.headers, authorization: `Bearer ${rootToken}` };
      return sendAndCancel(
        { ...request, headers },
        {
          port: Number(new URL(request.port === "api" ? planted.root.url : planted.etcdUrl).port),
          point: mayWait && point === "in the response" ? "during the work" : point,
          method,
          random: random.fork(`${route.operation} ${round} ${at}`),
        },
      );
    }));
    for (const client of clients) connections.use(client);
  }
  await untilReleased(() => heldBy(planted).map((held) => `${held} after ${route.operation}`));
}

function mayStayOpen(route: RouteDescription): boolean {
  return isEndless(route) || route.traits.isLongPoll || route.operation === "listKeys";
}

/** The clients stay connected, and read nothing. */
async function cancelAsOperator(
  planted: PlantedNode,
  { route, words }: { route: RouteDescription; words: Vocabulary },
): Promise<void> {
  const { root, etcdUrl } = planted;
  using http1 = Deno.createHttpClient({ http2: false });
  using http2 = Deno.createHttpClient({ http1: false });
  const responses: (Response | undefined)[] = [];
  const requests = requestsOf(route, words).slice(0, 8);
  for (const { port, method, target, body, headers: given } of requests) {
    const headers = { ...given, authorization: `Bearer ${rootToken}` };
    const client = port === "grpc" ? http2 : http1;
    fetch((port === "api" ? root.url : etcdUrl) + target, { method, headers, body, client })
      .catch(() => undefined).then((response) => responses.push(response));
  }
  await until(async () => {
    const isLast = responses.length === requests.length;
    const body = { address: "127.0.0.1" };
    const { count } = await root.http("POST /v1/admin/running/cancel", { body });
    return isLast && count === 0;
  });
  // The runtime keeps what it has taken for a connection until the client reads or leaves.
  const isOwn = (held: string): boolean => !held.includes("http2_responses");
  await untilReleased(() =>
    heldBy(planted).filter(isOwn).map((held) => `${held} after ${route.operation} was cancelled`)
  );
  await Promise.allSettled(responses.map((response) => response?.body?.cancel()));
}

function heldBy({ node, server }: PlantedNode): string[] {
  // A list keeps its snapshot for a minute, because the client may ask for the next page on another connection.
  for (const { id, kind } of node.database.holders()) {
    if (kind === "cursor") node.database.releaseHolder(id);
  }
  server.fronts?.gather();
  const ofWorkers = server.fronts?.gauges.flatMap(Object.entries) ?? [];
  return [
    ...heldByRunningNode(node),
    ...ofWorkers.filter(([, count]) => count > 0).map(([name]) => `${name} of an HTTP worker`),
  ];
}
