import { deepEqual, equal, rejects } from "node:assert/strict";
import { IdleSpans } from "../../../../sharding/shard/replica/idle_spans.ts";
import { foundersOf, SimMember, simWorld } from "../../cluster/sim_members.ts";

const retentionMs = 4_000;

async function open(names: readonly string[], shardCount: number) {
  const world = simWorld();
  const given = { founders: foundersOf(names), shardCount, retentionMs };
  const members = await world.scheduler.until(
    Promise.all(names.map((name) => SimMember.open(world, name, undefined, given))),
  );
  return { world, members, given };
}

function count({ node, scheduler, soon }: SimMember, options: object = {}) {
  return scheduler.until(node.database.count({}, { ...soon, ...options }));
}

Deno.test("IdleSpans.floor() rounds down only within an idle period", () => {
  const spans = new IdleSpans();
  spans.add(1e6, 3e6);
  spans.add(3e6, 3.1e6);
  spans.add(4e6, 9e6);
  const versions = [0.5e6, 2e6, 3e6, 3.05e6, 8e6, 9e6];
  deepEqual(versions.map((one) => spans.floor(one)), [0.5e6, 1e6, 3e6, 3.05e6, 4e6, 9e6]);
});

Deno.test("IdleSpans keeps the longest periods when there are too many", () => {
  const spans = new IdleSpans();
  spans.add(1e6, 9e6);
  for (let at = 10; at < 1_200; at++) spans.add(at * 1e6, (at + 0.5) * 1e6);
  deepEqual([spans.floor(5e6), spans.floor(10.2e6)], [1e6, 10.2e6]);
});

for (
  const [names, shardCount] of [[["a"], 1], [["a", "b", "c"], 1], [["a", "b", "c"], 3]] as const
) {
  const title = `${names.length} nodes and ${shardCount} shards`;
  Deno.test(`A version read after idleness lasts for the retention and no longer, with ${title}`, async () => {
    const { world: { scheduler }, members } = await open(names, shardCount);
    const [writer] = members;
    await writer.put("k", "0");
    await scheduler.run(4 * retentionMs);
    const versions: number[] = [];
    for (const member of members) {
      versions.push((await count(member, { freshness: { kind: "eventual" } })).version);
      versions.push((await scheduler.until(member.node.database.get("k", member.soon))).version);
    }
    for (const member of members) versions.push((await count(member)).version);
    const write = async () => {
      for (const key of "kabcdefgkabcdefg") await writer.put(key, "1");
    };
    await write();
    await scheduler.run(retentionMs - 1_000);
    await write();
    for (const at of versions) equal((await count(writer, { at })).count, 1);
    await scheduler.run(retentionMs);
    await write();
    for (const at of versions) await rejects(count(writer, { at }), { code: "version_vacuumed" });
    for (const member of members) member.kill();
  });
}

Deno.test("A version read after idleness outlasts a restart", async () => {
  const { world, members: [member], given } = await open(["a"], 1);
  await member.put("k", "0");
  await world.scheduler.run(4 * retentionMs);
  const { version: at } = await count(member);
  await member.put("l", "1");
  await world.scheduler.until(member.node.vacuum());
  const next = await world.scheduler.until(SimMember.open(world, "a", member.kill(), given));
  for (const key of "mn") await next.put(key, "1");
  equal((await count(next, { at })).count, 1);
  next.kill();
});

Deno.test("The version of a list of a new database outlasts the first writes", async () => {
  const { members: [member] } = await open(["a"], 1);
  const { version: at } = await count(member);
  for (const key of "klm") await member.put(key, "1");
  equal((await count(member, { at })).count, 0);
  member.kill();
});
