/**
 * Sends one request for each row of the manual's table of roles, and compares the outcomes with a column.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";

const key = btoa("k");
const requests: Record<string, { path: string; body?: object; prefer?: string }> = {
  "Write": { path: "/v1/txn", body: { mutations: [{ op: "set", key: "w", value: 1 }] } },
  "Watch": { path: "/v1/watch?prefix=k" },
  "Lease grant": { path: "/v1/leases", body: { ttl: "1m" } },
  "Default read": { path: "/v1/kv/k" },
  "Eventual read": { path: "/v1/kv/k?consistency=eventual" },
  "With Prefer: role=primary": { path: "/v1/admin/indexes", prefer: "role=primary" },
  "Backup command": { path: "/v1/admin/restore-points" },
  "etcd write": { path: "/v3/kv/put", body: { key: btoa("e"), value: key } },
  "etcd read": { path: "/v3/kv/range", body: { key } },
  "etcd serializable read": { path: "/v3/kv/range", body: { key, serializable: true } },
  "etcd health check": { path: "/health" },
  "/primary": { path: "/primary" },
  "/replica": { path: "/replica" },
  "Status": { path: "/v1/cluster" },
};

/** Checks a node that has the key `k`. The role "Primary" has no column, and serves everything. */
export async function assertOutcomes(
  role: string,
  node: { readonly url: string; readonly etcdUrl: string; readonly fetch: typeof fetch },
): Promise<void> {
  const page = Deno.readTextFileSync(
    new URL("../../../../docs/reference/standbys.md", import.meta.url),
  );
  const [roles, , ...rows] = page.split("### Outcomes")[1].split("\n#")[0].split("\n")
    .filter((line) => line.startsWith("|"))
    .map((line) => line.replaceAll("`", "").split("|").slice(1, -1).map((cell) => cell.trim()));
  const [actual, expected]: Record<string, string>[] = [{}, {}];
  for (const row of rows) {
    const { path, body, prefer } = requests[row[0]];
    const isEtcd = row[0].startsWith("etcd");
    const response = await node.fetch((isEtcd ? node.etcdUrl : node.url) + path, {
      method: body === undefined ? "GET" : "POST",
      body: JSON.stringify(body),
      headers: { "content-type": "application/json", ...prefer && { prefer } },
    });
    const { code } = response.ok ? { code: await response.body?.cancel() } : await response.json();
    const cell = role === "Primary" ? "Served" : row[roles.indexOf(role)];
    const name = `${role}: ${row[0]}`;
    // The etcd port has its own error codes.
    actual[name] = response.ok ? "Served" : `${response.status} ${isEtcd ? "" : code}`;
    expected[name] = cell === "Served" ? cell : `503 ${isEtcd ? "" : cell}`;
  }
  deepEqual(actual, expected);
}
