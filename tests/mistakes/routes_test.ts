/**
 * No route ignores a mistake in a request. Each mistake of `route_mistakes.ts` is made in the documented example of
 * each route. It must fail and change nothing, or be listed here with its reason.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { RouteDescription } from "../../server/requests/exchange/route.ts";
import { examples } from "../../server/api/openapi/examples.ts";
import { type Json, rootToken, until } from "../conformance/caller.ts";
import { Nodes } from "../conformance/nodes.ts";
import { harness } from "../support/server/harness.ts";
import { type Call, mistakesOf } from "./route_mistakes.ts";

/** The mistakes that are accepted, by reason. The patterns match `OPERATION MISTAKE`. */
const exceptions: Readonly<Record<string, RegExp>> = {
  "Browsers add parameters to the addresses of pages and files": /^get(Home|DashboardFile) /,
  "These only read, or record an event, for the range of an undo":
    /^(findUniqueConflicts (\w+ \?|writes: \[\]|writes.valueBase64: "")|recordUndo \w+ \?(prefix|start|end))/,
  "Each list of a transaction or a batch may be empty, and then asks for nothing":
    /^run(Transaction|Batch) \w+: \[\]$/,
  "In a data request, null stands for an omitted field, unless that is a condition":
    /^(runTransaction (checks\.|mutations\.(?!state))?|runBatch operations\.(?!if)|releaseItem |revertKey )\w+: null$/,
  "A check with no conditions requires that the key exists": /^runTransaction checks.where: \[\]$/,
  "An empty start does not narrow a checked range": /^runTransaction checks.start(Base64)?: ""$/,
  "A job needs no ID, and a release no reason":
    /^(runTransaction missing mutations.jobId|releaseItem reason: "")$/,
  "An index changes no key, and its prefix must be given": /^(create|drop)Index empty \?prefix$/,
  "Statistics and vacuum change no readable version":
    /^start(Analyze|Vacuum) (missing prefix|prefix(Base64)?: "")$/,
  "Empty text removes a link's token or CA certificate": /^(put|resume)Link (token|ca): ""$/,
  "The other bound remains, and selects the range": /^deleteRange missing \?(start|end)$/,
  "A link joins whole clusters unless it has prefixes, and keeps the writes that lose":
    /^putLink missing prefixes$/,
};

/** Routes that get no requests, by reason. */
const skippedRoutes: Readonly<Record<string, RegExp>> = {
  "Deno KV keeps the meaning of its own protocol": /Kv$/,
  "Its binary messages come only from another cluster": /^answerLink$/,
};

/** These need a state that the test does not set up. Their examples get no 400, so each mistake must. */
const statefulRoutes =
  /Standby(To)?$|^(startRestore|(check|rehearse)Promotion|(override|dismiss)Fencing|listDivergedWrites|runSwitchoverStep|decideConflict|forgetArchive|adoptItems|getLink|checkLink|waitForLink)$/;

const document = { op: "set", key: "doc", value: { stock: 5 } };
const seen = "0006639c0fafe4110000";

/** Calls in addition to the examples, or for a batch instead of it: each has one operation, which decides its result. */
const furtherCalls: Readonly<Record<string, readonly Call[]>> = {
  runTransaction: [
    { mutations: [document] },
    { checks: [{ key: "doc", where: ["stock>=1"] }], mutations: [{ ...document, key: "other" }] },
    { checks: [{ prefix: "none/", unchangedSince: seen }], mutations: [document] },
    { mutations: [{ op: "add", key: "doc", field: "stock", value: 1 }] },
    { mutations: [{ op: "enqueue", queue: "other", jobId: "1", value: 1 }] },
    { mutations: [{ op: "cancel", queue: "other", jobId: "1" }] },
  ].map((body) => ({ url: "/v1/txn", body })),
  runBatch: [
    { op: "set", key: "log/2026-11-01/a", value: "started", ifNoneMatch: "*" },
    { op: "merge", key: "doc", value: { stock: 4 }, ifMatch: "*" },
    { op: "enqueue", queue: "other", value: 1 },
    { op: "delete", key: "other", ifMatch: "*" },
  ].map((operation) => ({ url: "/v1/batch", body: { operations: [operation] } })),
  deleteRange: [{ url: "/v1/kv?start=x&end=y&limit=10" }],
};

/** What a write could change, with the fields that show it. */
const statePaths: Readonly<Record<string, readonly string[]>> = {
  "/v1/kv?limit=1000": ["entries", "key", "versionstamp"],
  "/v1/leases": ["leases", "id"],
  "/v1/admin/indexes": ["indexes", "prefix", "fields", "unique"],
  "/v1/admin/partitions": ["rules", "prefix", "by", "keep"],
  "/v1/admin/retention": ["rules", "prefix", "retention", "versions"],
  "/v1/admin/quotas": ["quotas", "prefix", "bytes"],
  "/v1/admin/conflicts": ["policies", "prefix", "policy", "keep"],
  "/v1/admin/tokens": ["tokens", "id", "name", "expiresAt", "requestsPerSecond"],
  "/v1/admin/links": ["links", "name"],
  "/v1/admin/restore-points": ["points", "name"],
  "/v1/admin/backup-policy": ["values", "keepMs", "keepFullCount", "full"],
  "/v1/admin/jobs": ["jobs", "id"],
};

/** Sends the examples, with the IDs and versions that the node returned in place of theirs. */
class Sender {
  readonly actual = new Map<string, string>();

  constructor(readonly url: string) {}

  /** Returns the status, which in a batch is that of its operation. */
  async send(method: string, call: Call): Promise<{ status: number; body: Json }> {
    const { url, body, text = typeof body === "object" ? JSON.stringify(body) : body } = call;
    const json = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const response = await fetch(this.url + this.#substituted(url), {
      method,
      headers: {
        "authorization": `Bearer ${rootToken}`,
        "ankylo-timeout": "2m",
        "content-type": typeof body === "object" ? json : "text/plain",
        ...call.headers,
      },
      body: text && this.#substituted(text),
    });
    if (!/^application\/(problem\+)?json/.test(response.headers.get("content-type") ?? "")) {
      await response.body?.cancel();
      return { status: response.status, body: {} };
    }
    const result = await response.json();
    return { status: result.results?.[0]?.status ?? response.status, body: result };
  }

  async state(): Promise<string[]> {
    return await Promise.all(
      Object.entries(statePaths).map(async ([url, fields]) => {
        const { body } = await this.send("GET", { url });
        ok(fields[0] in body, `${url}: ${JSON.stringify(body)}`);
        return JSON.stringify(body[fields[0]], fields.slice(1));
      }),
    );
  }

  #substituted(text: string): string {
    return [...this.actual].reduce((result, [from, to]) => result.replaceAll(from, to), text);
  }
}

Deno.test("every route refuses unknown options, empty selectors and empty conditions", async () => {
  const routes = new Map(harness().server.routes.map((route) => [route.operation, route]));
  const isSkipped = (name: string): boolean =>
    Object.values(skippedRoutes).some((pattern) => pattern.test(name));
  deepEqual([...routes.keys()].filter((name) => !(name in examples) && !isSkipped(name)), []);

  await using nodes = new Nodes();
  const { root } = await nodes.start({ archive: `file://${nodes.newPath()}`, httpWorkers: "0" });
  const west = await nodes.start({ httpWorkers: "0" });
  const sender = new Sender(root.url);
  sender.actual.set('"https://west.example:4512"', `"${west.root.url}","token":"${rootToken}"`);
  sender.actual.set("file:///backups", `file://${nodes.newPath()}`);
  // With an invalid token, the wait for the link would last until its deadline.
  sender.actual.set("ank_aceb41ecc33bd91a_SECRET", rootToken);

  const accepted: string[] = [];
  const excepted: [string, RouteDescription, Call][] = [];
  for (const [operation, example] of Object.entries(examples)) {
    const route = routes.get(operation);
    if (route === undefined || isSkipped(operation)) continue;
    const isWrite = route.method !== "GET";
    for (
      const call of [...operation === "runBatch" ? [] : [example], ...furtherCalls[operation] ?? []]
    ) {
      const before = isWrite && await sender.state();
      for (const [mistake, mistaken] of mistakesOf(route, call)) {
        const name = `${operation} ${mistake}`;
        if (Object.values(exceptions).some((pattern) => pattern.test(name))) {
          excepted.push([name, route, mistaken]);
          continue;
        }
        const { status } = await sender.send(route.method, mistaken);
        // A well-formed condition, or an empty name, is refused because of the state.
        const isByState = mistake === "empty path" ||
          (mistake === "other If-Match" && route.headers?.includes("If-Match"));
        const isRefused = statefulRoutes.test(operation) && !isByState
          ? status === 400
          : status >= 400 && status < 500;
        if (!isRefused) accepted.push(`${name} (${status})`);
      }
      deepEqual(accepted, []);
      if (isWrite) {
        deepEqual(await sender.state(), before, `A refused ${operation} has changed data`);
      }
      const { status, body } = await sender.send(route.method, call);
      const isRight = status < 300 || (statefulRoutes.test(operation) && status !== 400);
      ok(isRight, `${operation}: ${JSON.stringify(body)}`);
      if (status === 202) await untilFinished(sender, body.id);
      for (const [name, value] of Object.entries(call === example && example.response || {})) {
        if (/^(id|versionstamp)$/.test(name) && status < 300) sender.actual.set(value, body[name]);
      }
    }
  }

  // These may change data, so they come last.
  await sender.send("DELETE", examples.removeLink);
  const wellFormed: string[] = [];
  for (const [name, { method }, call] of excepted) {
    const { status, body } = await sender.send(method, call);
    if (status !== 400) wellFormed.push(name);
    if (status === 202) await untilFinished(sender, body.id);
  }
  for (const [reason, pattern] of Object.entries(exceptions)) {
    equal(wellFormed.some((name) => pattern.test(name)), true, `Stale exception: ${reason}`);
  }
});

function untilFinished(sender: Sender, id: string): Promise<void> {
  return until(async () =>
    (await sender.send("GET", { url: `/v1/admin/jobs/${id}` })).body.state !== "running"
  );
}
