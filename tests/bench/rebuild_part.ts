/**
 * Compares the two ways to rebuild three nodes from an archive: restoring a directory and joining two nodes to it, and
 * restoring into an empty running cluster.
 *
 * Both are timed from the start of the first process until all three nodes have every shard. CPU time is that of the
 * nodes and the command, including their startup. The data is `--size` of 1 KiB documents in four shards, with two
 * indexes.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { type Api, inPieces } from "../datasets/api.ts";
import { freePorts } from "../support/free_ports.ts";
import { comes } from "./ankylo_node.ts";
import { type MeteredNode, MeteredProcesses } from "./metered_processes.ts";
import type { RunSettings, Samples } from "./samples.ts";

/** A way to rebuild. It calls `onWritable` once the restored cluster can accept writes. */
type Way = (
  processes: MeteredProcesses,
  given: { readonly archive: string; readonly folder: string; onWritable(): void },
) => Promise<readonly MeteredNode[]>;

const shardCount = 4;
const documentSizeBytes = 1_024;
const waitMsMax = 3_600_000;
const names: readonly string[] = ["node1", "node2", "node3"];

const ways: Readonly<Record<string, Way>> = {
  async "directory, then join"(processes, { archive, folder, onWritable }) {
    const [first, ...others] = names;
    const dataDir = `${folder}/${first}`;
    await processes.cli(["restore", "--from", archive, "--to", "latest", "--data-dir", dataDir]);
    const [peer] = peerAddresses();
    const node = await processes.start(dataDir, ["--name", first, "--peer-listen", peer]);
    onWritable();
    const joined = others.map((name) =>
      processes.start(`${folder}/${name}`, [
        ...["--name", name, "--peer-listen", peerAddresses()[0], "--join", peer],
      ])
    );
    return [node, ...await Promise.all(joined)];
  },

  async "running cluster"(processes, { archive, folder, onWritable }) {
    const peers = peerAddresses();
    const cluster = names.map((name, at) => `${name}=${peers[at]}`).join();
    const nodes = await Promise.all(names.map((name, at) =>
      processes.start(`${folder}/${name}`, [
        ...["--name", name, "--peer-listen", peers[at], "--cluster", cluster],
        ...["--shards", String(shardCount)],
      ])
    ));
    await untilReplicated(nodes);
    await processes.cli([
      "restore",
      "--from",
      archive,
      "--to",
      "latest",
      "--url",
      nodes[0].api.url,
    ]);
    onWritable();
    return nodes;
  },
};

export async function runRebuildPart(settings: RunSettings, samples: Samples): Promise<void> {
  const keyCount = Math.ceil(settings.dataSizeBytes / documentSizeBytes);
  const archive = `file://${settings.directory}/rebuild_archive`;
  const folder = `${settings.directory}/rebuild`;
  const processes = new MeteredProcesses();
  const clear = async () => {
    await processes.stop();
    Deno.removeSync(folder, { recursive: true });
  };
  try {
    settings.onStep(`rebuild: archiving ${keyCount} keys`);
    const flags = ["--shards", String(shardCount), "--archive", archive];
    const { api } = await processes.start(folder, flags);
    await fill(api, keyCount);
    await processes.cli(["backup", "full", "--url", api.url]);
    await clear();
    for (let repetition = 0; repetition < settings.repetitionCount; repetition++) {
      for (const [system, way] of Object.entries(ways)) {
        settings.onStep(`rebuild: ${system}`);
        const add = (metric: string, value: number) =>
          samples.add({
            metric: `rebuild of ${keyCount} keys, ${metric}`,
            system,
            value,
            unit: "s",
          });
        const startMs = performance.now();
        const onWritable = () => add("until writable", (performance.now() - startMs) / 1_000);
        let nodes: readonly MeteredNode[] = [];
        const measured = await processes.measure(async () => {
          nodes = await way(processes, { archive, folder, onWritable });
          await untilReplicated(nodes);
        });
        add("until replicated", measured["wall s"]);
        add("CPU time", measured["server CPU s"] + measured["CLI CPU s"]);
        const path = "/v1/kv?prefix=item/&count_only";
        equal((await nodes[2].api.json<{ count: number }>("GET", path)).count, keyCount);
        await clear();
      }
    }
  } finally {
    await processes.stop();
  }
}

async function fill(api: Api, keyCount: number): Promise<void> {
  for (const field of ["group", "rank"]) {
    await api.json("PUT", `/v1/admin/indexes?prefix=item/&fields=${field}`, { status: 202 });
  }
  await inPieces(Array.from({ length: keyCount }, (_, id) => id), {
    sizeOfPiece: 500,
    workerCount: 4,
    async work(ids) {
      await api.batch(ids.map((id) => {
        const text = crypto.getRandomValues(new Uint8Array(documentSizeBytes / 2 - 20)).toHex();
        return { op: "set", key: `item/${id}`, value: { group: id % 100, rank: id, text } };
      }));
    },
  });
}

function peerAddresses(): string[] {
  return freePorts(names.length).map((port) => `127.0.0.1:${port}`);
}

/** Waits until all nodes vote, every shard is complete, and every index is ready. */
async function untilReplicated(nodes: readonly MeteredNode[]): Promise<void> {
  const isReplicated = async () => {
    for (const { api } of nodes) {
      const response = await fetch(`${api.url}/readyz/replicas`);
      await response.bytes();
      if (!response.ok) return false;
    }
    const read = async (path: string, list: string): Promise<Record<string, string>[]> =>
      (await nodes[0].api.json<Record<string, []>>("GET", path))[list];
    const members = await read("/v1/cluster", "members");
    return members.filter(({ state }) => state === "voter").length === names.length &&
      (await read("/v1/admin/indexes", "indexes")).every(({ state }) => state === "ready");
  };
  if (!await comes(isReplicated, waitMsMax, 250)) throw new Error("The cluster stays incomplete");
}
