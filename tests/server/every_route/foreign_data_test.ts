/**
 * No response to a limited token contains a key or a value that it may not read.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { RightLevel } from "../../../server/node/mod.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Caller, until } from "../../conformance/caller.ts";
import { Nodes } from "../../conformance/nodes.ts";
import { isLongRun, isSweep, testSeed } from "../../support/share.ts";
import { grant } from "../requests/access/made_tokens.ts";
import { areasIn } from "./markers.ts";
import {
  heatKeys,
  type PlantedNode,
  plantedNode,
  plantLease,
  plantRunning,
  writeKeys,
} from "./planted_node.ts";
import { etcdLeaseId } from "./protobuf_requests.ts";
import { isEndless, requestsOf } from "./requests.ts";
import { type GeneratedRequest, Vocabulary } from "./vocabulary.ts";

type Rights = Readonly<Record<string, RightLevel>>;

const tokens: Readonly<Record<string, Rights>> = {
  "no prefix": {},
  "one prefix": { "db/b/": "write" },
  "several prefixes": {
    "db/b/": "write",
    "db/c/empty/": "read",
    "db/d/": "read",
    "db/f/": "admin",
  },
};

const setups: Readonly<Record<string, Record<string, string>>> = {
  "one shard": {},
  "four shards and HTTP workers": { shards: "4", httpWorkersAlways: "true", httpWorkers: "2" },
  "data threads": { shards: "4", dataThreads: "2" },
};

/** These must show a token its own data. Otherwise the requests are invalid, or the search is blind. */
const revealing: readonly string[] = [
  ...["getKey", "listKeys", "runTransaction", "runBatch", "getHistory", "listConflicts"],
  ...["watchKeys", "takeItem", "getQueue", "listQueues", "getLease", "readKv", "watchKv"],
  ...["etcdRange", "etcdTxn", "etcdWatch"],
];

let caseCount = 0;
for (const [setup, flags] of Object.entries(setups)) {
  for (const [token, rights] of Object.entries(tokens)) {
    const isLinked = caseCount++ % 2 === 0;
    const isInGate = token === "several prefixes" && setup !== "data threads";
    Deno.test(`a token with ${token} sees no foreign data on any route, with ${setup}`, {
      ignore: !(isInGate ? isLongRun : isSweep),
    }, async () => {
      await using nodes = new Nodes();
      await visitRoutes(await plantedNode(nodes, { flags, isLinked }), rights);
    });
  }
}

async function visitRoutes(planted: PlantedNode, rights: Rights): Promise<void> {
  const { root, node, routes, known } = planted;
  const { authorization } = await grant(node.cluster, { name: "app" }, rights);
  const hasRights = Object.keys(rights).length > 0;
  const app = new Caller(root.url, authorization.replace("Bearer ", ""));
  if (hasRights) known.leases.push(await plantLease(app, { area: "b", etcdId: etcdLeaseId }));
  known.leases.push(await plantLease(root, { area: "c", etcdId: 1n }));
  const words = new Vocabulary(new SeededRandom(testSeed), known);
  const isLast = (operation: string): number => Number(/revoke|deleteRange/i.test(operation));
  const ordered = routes.toSorted((a, b) => isLast(a.operation) - isLast(b.operation));
  const operations = routes.map(({ operation }) => operation);
  deepEqual(revealing.filter((operation) => !operations.includes(operation)), []);
  for (const route of ordered) {
    const { operation, path, method, access } = route;
    // No token may read the default database of KV Connect.
    const mustReveal = hasRights && revealing.includes(operation) && !path.startsWith("/v2/") &&
      (operation !== "listConflicts" || known.conflicts.length > 0);
    if (operation === "getHot") await heatKeys(root);
    if (operation === "listRunning") await plantRunning(root);
    const visit = new Visit(planted, { authorization, rights });
    const isDone = (): boolean => !mustReveal || visit.hasOwnData || visit.faults.length > 0;
    try {
      if (isEndless(route)) {
        for (const request of requestsOf(route, words)) visit.send(request);
        // A lock sends nothing while it waits.
        if (!/Lock|Campaign/.test(operation)) await visit.untilStarted();
        await writeKeys(root);
        await until(() => writeKeys(root).then(isDone));
      } else {
        // Random writes may replace the token's own data before anything reads it.
        for (let round = 0; round === 0 || !isDone(); round++) {
          ok(round < 20, `${operation} has not returned the token's own data`);
          await visit.sendAll(requestsOf(route, words));
          if (hasRights && method !== "GET" && access !== undefined) await writeKeys(root);
        }
      }
    } finally {
      await visit.end();
    }
    ok(visit.faults.length === 0, visit.faults[0]);
  }
}

/** The requests of one token to one route. It searches their responses as they arrive. */
class Visit {
  readonly faults: string[] = [];
  hasOwnData = false;
  readonly #planted: PlantedNode;
  readonly #token: { readonly authorization: string; readonly rights: Rights };
  readonly #http1: Deno.HttpClient = Deno.createHttpClient({ http2: false });
  readonly #http2: Deno.HttpClient = Deno.createHttpClient({ http1: false });
  readonly #ending = new AbortController();
  readonly #started: Promise<unknown>[] = [];
  readonly #finished: Promise<void>[] = [];

  constructor(planted: PlantedNode, token: { authorization: string; rights: Rights }) {
    this.#planted = planted;
    this.#token = token;
  }

  /** Resolves at the end of the response. Never rejects. */
  send(request: GeneratedRequest): Promise<void> {
    const { port, method, target, body } = request;
    const { root, etcdUrl } = this.#planted;
    const { signal } = this.#ending;
    const headers = { ...request.headers, authorization: this.#token.authorization };
    const client = port === "grpc" || this.#started.length % 4 === 3 ? this.#http2 : this.#http1;
    const url = (port === "api" ? root.url : etcdUrl) + target;
    const started = fetch(url, { method, headers, body, client, signal, redirect: "manual" });
    const finished = started.then((response) => this.#read(response)).catch((error) => {
      if (error === signal.reason) return;
      const sent = { ...request, body: body && Buffer.from(body).toString("latin1") };
      this.faults.push(`${JSON.stringify(sent)}: ${error.message}`);
    });
    this.#started.push(started);
    this.#finished.push(finished);
    return finished;
  }

  async sendAll(requests: readonly GeneratedRequest[]): Promise<void> {
    const queue = requests.values();
    await Promise.all([1, 2, 3, 4].map(async () => {
      for (const request of queue) await this.send(request);
    }));
  }

  async untilStarted(): Promise<void> {
    await Promise.allSettled(this.#started);
  }

  async end(): Promise<void> {
    this.#ending.abort();
    await Promise.all(this.#finished);
    this.#http1.close();
    this.#http2.close();
  }

  async #read({ status, headers, body }: Response): Promise<void> {
    let text = `${status} ${[...headers].join("\n")}\n`;
    this.#search(text);
    // `fetch` has removed any compression.
    for await (const chunk of body ?? []) {
      text = text.slice(-1_000) + Buffer.from(chunk).toString("latin1");
      this.#search(text);
    }
    ok(status !== 401, text);
  }

  #search(text: string): void {
    for (const area of areasIn(text)) {
      ok(`db/${area}/` in this.#token.rights, `data of area ${area} in ${text.slice(0, 2_000)}`);
      this.hasOwnData = true;
    }
  }
}
