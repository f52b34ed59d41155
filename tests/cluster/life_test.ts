import { equal, ok } from "node:assert/strict";
import { protocolVersionMin } from "../../consensus/mod.ts";
import { administer, eventKinds, get, member, put, until, untilState } from "./cluster_life.ts";
import { isLongRun, withShare } from "../support/share.ts";
import { type ClusterOptions, ClusterProcesses } from "./cluster_processes.ts";

async function withCluster(
  options: Omit<ClusterOptions, "directory">,
  run: (cluster: ClusterProcesses) => Promise<void>,
): Promise<void> {
  const directory = Deno.makeTempDirSync({ prefix: "ankylo_life_" });
  const cluster = await ClusterProcesses.start({ ...options, directory });
  try {
    await run(cluster);
  } catch (error) {
    const lines = cluster.nodes.map(({ setting, lines }) =>
      `--- ${setting.name}\n${lines.slice(-30).join("\n")}`
    );
    throw new Error(`${String(error)}\n${lines.join("\n")}`, { cause: error });
  } finally {
    await cluster.remove();
  }
}

/** Lives of clusters, each with processes of its own. */
const lives: Readonly<Record<string, () => Promise<void>>> = {
  // Guarantee: AVL-2
  "members come, are promoted, drained and removed, and the events tell of it": async () => {
    await withCluster({ nodeCount: 3 }, async (cluster) => {
      const [first, second] = cluster.nodes;
      for (let index = 0; index < 50; index++) await put(first, `k${index}`, `v${index}`);
      const fourth = await cluster.join(second);
      await untilState(cluster, first, { name: "n4", state: "voter" });
      equal(await get(fourth, "k49"), "v49");
      const far = await cluster.join(first, ["--role", "learner", "--zone", "far"]);
      await untilState(cluster, first, { name: "n5", state: "learner" });
      await until(
        "the learner to have everything",
        async () => await get(far, "k49", "?consistency=eventual") === "v49",
      );
      await administer(first, "promote", { name: "n5" });
      await untilState(cluster, first, { name: "n5", state: "voter" });
      const leader = await cluster.leader();
      await administer(fourth, "drain", { name: leader.setting.name });
      await until("another to lead", async () => (await cluster.leader()) !== leader);
      await administer(second, "undrain", { name: leader.setting.name });
      await administer(second, "remove", { name: "n4" });
      await untilState(cluster, first, { name: "n4", state: undefined });
      await put(far, "after", "all of it");
      equal(await get(second, "after"), "all of it");
      const kinds = await eventKinds(first);
      for (const kind of ["created", "election", "join", "promote", "drain", "undrain", "remove"]) {
        ok(kinds.includes(kind), `${kind} is not in ${kinds.join(", ")}`);
      }
    });
  },

  // Guarantee: AVL-1
  "two data nodes and a witness go on without any one of them": async () => {
    const options = {
      nodeCount: 3,
      argumentsOf: (index: number) => index === 2 ? ["--role", "witness"] : [],
    };
    await withCluster(options, async (cluster) => {
      const [first, second, witness] = cluster.nodes;
      await put(first, "a", "1");
      await untilState(cluster, first, { name: "n3", state: "witness" });
      for (const lost of [second, first, witness]) {
        await lost.kill();
        const left = cluster.nodes.filter((node) => node !== lost && node !== witness);
        await put(left[0], `without ${lost.setting.name}`, "x");
        lost.start();
        await lost.whenReady();
        await until(
          `${lost.setting.name} to be there again`,
          async () => (await member(cluster, left[0], lost.setting.name))?.alive === true,
        );
      }
      for (const node of [first, second]) {
        equal(await get(node, "a"), "1");
        equal(await get(node, "without n1"), "x");
      }
    });
  },

  // Guarantee: DUR-2, DUR-6
  "a node that lost its disk comes back as somebody new": async () => {
    await withCluster({ nodeCount: 3 }, async (cluster) => {
      const leader = await cluster.leader();
      const wiped = cluster.nodes.find((node) => node !== leader) ?? cluster.nodes[0];
      await put(leader, "kept", "by the others");
      await wiped.kill();
      Deno.removeSync(wiped.setting.dataDirectory, { recursive: true });
      // Its old place is free once the others have missed it.
      await until(
        "it to be missed",
        async () => (await member(cluster, leader, wiped.setting.name))?.alive === false,
      );
      wiped.start();
      await wiped.whenReady();
      await untilState(cluster, leader, { name: wiped.setting.name, state: "voter" });
      equal(await get(wiped, "kept"), "by the others");
      const view = await (await fetch(`${wiped.url}/v1/cluster`)).json() as { nodeId: number };
      equal(view.nodeId, 4);
    });
  },

  // Guarantee: DUR-5
  "damaged tables of a follower are replaced while it serves": async () => {
    const small = ["--memtable-size", "64KiB"];
    await withCluster({ nodeCount: 3, arguments: small }, async (cluster) => {
      const leader = await cluster.leader();
      const follower = cluster.nodes.find((node) => node !== leader) ?? cluster.nodes[0];
      for (let index = 0; index < 200; index++) await put(leader, `k${index}`, "v".repeat(2_000));
      const isThere = async () =>
        await get(follower, "k199", "?consistency=eventual") !== undefined;
      await until("the follower to have it", isThere);
      await follower.stop();
      damageFiles(`${follower.setting.dataDirectory}/groups/0000000000000002`, ".sst");
      follower.start();
      await follower.whenReady();
      await until("the damage to be repaired", async () => {
        for (let index = 0; index < 200; index += 7) {
          const response = await fetch(`${follower.url}/v1/kv/k${index}?consistency=eventual`);
          await response.arrayBuffer();
          if (response.status !== 200) return false;
        }
        return (await eventKinds(leader)).includes("damage");
      });
      await put(leader, "after", "x");
      await until(
        "the follower to go on",
        async () => await get(follower, "after", "?consistency=eventual") === "x",
      );
    });
  },

  "a follower whose log is damaged comes back as somebody new, and its old data is kept":
    async () => {
      await withCluster({ nodeCount: 3 }, async (cluster) => {
        const leader = await cluster.leader();
        const follower = cluster.nodes.find((node) => node !== leader) ?? cluster.nodes[0];
        const { name, dataDirectory } = follower.setting;
        for (let index = 0; index < 20; index++) await put(leader, `k${index}`, "v".repeat(2_000));
        await follower.stop();
        damageFiles(`${dataDirectory}/log`, ".log", 0.00001);
        follower.start();
        await follower.whenReady();
        await untilState(cluster, leader, { name, state: "voter" });
        equal(await get(follower, "k19"), "v".repeat(2_000));
        await until("it to be told", async () => (await eventKinds(leader)).includes("damage"));
        const kept = [...Deno.readDirSync(dataDirectory)].map((entry) => entry.name);
        ok(kept.includes("log.damaged-1") && kept.includes("groups.damaged-1"), kept.join());
      });
    },

  "the one shard is split while clients write, and the two are merged after a restart":
    async () => {
      await withCluster({ nodeCount: 3 }, async (cluster) => {
        const [first, second] = cluster.nodes;
        let count = 0;
        // A split that begins anew, as after an election, takes other ids.
        let ids: number[] = [];
        const writeUntil = (shardCount: number) =>
          until(`${shardCount} shards`, async () => {
            await put(cluster.nodes[count % 3], `k${count}`, `v${count++}`);
            const answer = await fetch(`${second.url}/v1/shards`);
            const { shards }: { shards: { id: number }[] } = await answer.json();
            const isNew = shards.every(({ id }) => id > Math.max(1, ...ids));
            if (!isNew || shards.length !== shardCount) return false;
            ids = shards.map(({ id }) => id);
            return true;
          }, { pollMs: 1 });
        const begin = (verb: string, body: object) =>
          until(
            `the ${verb} to begin`,
            () => administer(first, verb, body).then(() => true, () => false),
          );
        await begin("split", { shard: 1 });
        await writeUntil(2);
        await second.kill();
        second.start();
        await second.whenReady();
        await begin("merge", { shard: ids[0], with: ids[1] });
        await writeUntil(1);
        for (let index = 0; index < count; index++) {
          equal(await get(second, `k${index}`), `v${index}`);
        }
      });
    },

  // Guarantee: AVL-2
  "nodes of two versions of the peers' protocol run side by side, and one after the other":
    async () => {
      const pin = ["--peer-protocol", String(protocolVersionMin)];
      const options = {
        nodeCount: 3,
        argumentsOf: (index: number) => index === 0 ? pin : [],
      };
      await withCluster(options, async (cluster) => {
        for (const node of cluster.nodes) await put(node, `by ${node.setting.name}`, "x");
        // The others are pinned again, and then the first is not. The last two restarts raise the cluster version.
        const [first, ...others] = cluster.nodes;
        for (const [at, node] of [...others, first, ...others].entries()) {
          await node.stop();
          node.start(at < others.length ? pin : []);
          await node.whenReady();
          for (const other of cluster.nodes) {
            await put(other, "during", node.setting.name);
            equal(await get(other, "during"), node.setting.name);
          }
        }
      });
    },
};

Deno.test(
  "a cluster of processes lives through",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: Infinity }, async (share, context) => {
    for (const [name, live] of share.of(Object.entries(lives))) {
      if (!await context.step(name, live)) throw new Error(`The cluster did not: ${name}`);
    }
  }),
);

/** Flips a byte of every file with an ending, so far into it. */
function damageFiles(directory: string, ending: string, place = 1 / 3): void {
  let count = 0;
  for (const { name } of Deno.readDirSync(directory)) {
    if (!name.endsWith(ending)) continue;
    const bytes = Deno.readFileSync(`${directory}/${name}`);
    bytes[Math.floor(bytes.length * place)] ^= 0x40;
    Deno.writeFileSync(`${directory}/${name}`, bytes);
    count++;
  }
  ok(count > 0, `There are files to damage in ${directory}`);
}
