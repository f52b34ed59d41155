/**
 * The real input on five nodes, with 16 shards of three replicas in three zones. While it is imported, listed and
 * watched, one node is killed, another is drained, and the busiest shard is split. Nothing may be lost, and nothing
 * may happen twice.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { administer, put, until } from "../cluster/cluster_life.ts";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import type { NodeProcess } from "../cluster/node_process.ts";
import { Api, type BatchResult, compareEntries, inPieces, setOperation } from "./api.ts";
import { inKeyOrder, type Place, places } from "./places.ts";
import { Watcher } from "./watcher.ts";

interface Shard {
  readonly id: number;
  readonly putsPerSecond: number | null;
  readonly job?: object;
  readonly replicas: readonly { node: string; zone: string; move?: string }[];
}

const shardCount = 16;
const batchCount = 250;
const zones = ["a", "a", "b", "b", "c"];
const waitMsMax = 120_000;

/** Runs the job. @returns The number of places, and of lists beside the import. @throws at the first difference. */
export async function runCitiesOnShards(
  { directory, placeCountMax }: { readonly directory: string; readonly placeCountMax?: number },
): Promise<{ readonly placeCount: number; readonly listCount: number }> {
  const all = places(1, placeCountMax);
  const cluster = await ClusterProcesses.start({
    directory,
    nodeCount: zones.length,
    shardCount,
    isDirect: true,
    argumentsOf: (index) => ["--zone", zones[index]],
  });
  const [killed, , drained, other, first] = cluster.nodes;
  const watcher = new Watcher({ prefix: "city/" });
  try {
    // The shards are placed once the cluster has a key.
    await put(first, "first", "");
    await untilSettled(first, (shards) => shards.every(({ replicas }) => replicas.length === 3));
    for (const { replicas } of await shardsAt(first)) {
      deepEqual(replicas.map(({ zone }) => zone).sort(), ["a", "b", "c"]);
    }
    // It will hold no shard in the end.
    await watcher.connect(drained.url);
    const versions = new Map<string, string>();
    const steps = [
      () => killed.kill(),
      async () => {
        await administer(first, "drain", { name: drained.setting.name, shards: true });
        killed.start();
        await killed.whenReady();
      },
      async () => {
        const [hot] = (await shardsAt(first))
          .sort((left, right) => (right.putsPerSecond ?? 0) - (left.putsPerSecond ?? 0));
        await untilTaken(first, "split", { shard: hot.id });
      },
    ];
    let [listCount, isImported] = [0, false];
    const importing = async () => {
      const partCount = Math.ceil(all.length / (steps.length + 1));
      for (let part = 0; part <= steps.length; part++) {
        const some = all.slice(part * partCount, (part + 1) * partCount);
        const work = (piece: Place[]) => write(cluster, piece, versions);
        await Promise.all([
          inPieces(some, { sizeOfPiece: batchCount, workerCount: 4, work }),
          steps[part - 1]?.(),
        ]);
      }
    };
    const listing = async () => {
      for (; !isImported; listCount++) {
        const { country } = all[Math.max(0, versions.size - 1)];
        const prefix = `city/${country}/`;
        const before = [...versions.keys()].filter((key) => key.startsWith(prefix));
        const keys = (await patient(other).list(prefix, { limit: 500 })).map(({ key }) => key);
        const listed = new Set(keys);
        equal(listed.size, keys.length, `${prefix} has a key twice`);
        equal(before.find((key) => !listed.has(key)), undefined);
      }
    };
    await Promise.all([importing().finally(() => isImported = true), listing()]);

    const isOn = (node: NodeProcess, { replicas }: Shard) =>
      replicas.some((replica) => replica.node === node.setting.name);
    await untilSettled(first, (shards) =>
      shards.length === shardCount + 1 &&
      shards.every((shard) => shard.replicas.length === 3 && !isOn(drained, shard)));
    const groups = `${drained.setting.dataDirectory}/groups`;
    await until(
      "the drained node to remove its shards",
      () => Promise.resolve([...Deno.readDirSync(groups)].length === 1),
    );
    for (const node of [killed, drained]) {
      compareEntries(await patient(node).stream("city/"), inKeyOrder(all));
    }
    await watcher.untilVersion([...versions.values()].sort().at(-1) ?? "");
    const told = watcher.commits.flatMap(({ events }) => events);
    equal(told.length, all.length, "each place is told once");
    for (const { key, versionstamp } of told) equal(versionstamp, versions.get(key), key);
    deepEqual(cluster.nodes.flatMap(({ crashCodes }) => crashCodes), []);
    return { placeCount: all.length, listCount };
  } finally {
    await watcher.close();
    await cluster.remove();
  }
}

/** Returns a client that waits: with one node killed, a shard has no leader while another one stalls. */
function patient({ url }: NodeProcess): Api {
  return new Api({ url, timeout: "1m" });
}

/** Writes places through one node after the other, under one identity, until all are acknowledged. */
async function write(
  { nodes }: ClusterProcesses,
  piece: readonly Place[],
  versions: Map<string, string>,
): Promise<void> {
  const headers = { "content-type": "application/json", "idempotency-key": crypto.randomUUID() };
  const body = JSON.stringify({ operations: piece.map(setOperation) });
  let turn = versions.size / batchCount | 0;
  await until("a batch to be acknowledged", async () => {
    const api = new Api(nodes[turn++ % nodes.length]);
    const answer = await api.send("POST", "/v1/batch", { headers, body }).catch(() => undefined);
    ok(answer === undefined || answer.status === 200 || answer.status >= 500, answer?.body);
    const results: BatchResult[] = answer?.status === 200 ? JSON.parse(answer.body).results : [];
    const stamps = results.flatMap(({ versionstamp }) => versionstamp ?? []);
    if (stamps.length < piece.length) return false;
    for (const [place, { key }] of piece.entries()) versions.set(key, stamps[place]);
    return true;
  }, { waitMsMax });
}

/** Gives an order that is refused while a member is away. */
function untilTaken(node: NodeProcess, verb: string, body: object): Promise<void> {
  return until(verb, () => administer(node, verb, body).then(() => true, () => false));
}

function untilSettled(node: NodeProcess, isWanted: (shards: Shard[]) => boolean): Promise<void> {
  return until("the shards to be in their places", async () => {
    const shards = await shardsAt(node);
    return isWanted(shards) &&
      shards.every(({ job, replicas }) => !job && replicas.every(({ move }) => !move));
  }, { waitMsMax, pollMs: 200 });
}

async function shardsAt(node: NodeProcess): Promise<Shard[]> {
  return (await patient(node).json<{ shards: Shard[] }>("GET", "/v1/shards")).shards;
}
