/**
 * Tokens on whole nodes in virtual time.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { fewOf, isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { simulateTokens } from "../../sim/cluster/tokens/simulate_tokens.ts";
import { root, TokenCluster, tokensPath } from "../../sim/cluster/tokens/token_cluster.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";

function test(name: string, script: (cluster: TokenCluster) => Promise<void>): void {
  Deno.test(name, () => {
    const cluster = new TokenCluster(1);
    return cluster.run(() => script(cluster));
  });
}

// Guarantee: SEC-2
test("an answered change of tokens counts on all connected nodes at once", async (cluster) => {
  const [first, second] = cluster.members;
  cluster.join("n4", "router");
  await cluster.settled();
  cluster.world.network.weather.delayMs = 20;
  const { body } = await cluster.create(first, "a");
  deepEqual(await cluster.statuses(body.token), [200, 200, 200, 200]);
  equal((await cluster.revoke(second, body.id)).status, 200);
  deepEqual(await cluster.statuses(body.token), [401, 401, 401, 401]);
});

test("an answered change of a rate limit counts on all connected nodes at once", async (cluster) => {
  const [first, second] = cluster.members;
  const { body } = await cluster.create(first, "a");
  await cluster.sleep(3_000);
  cluster.world.network.weather.delayMs = 20;
  const limits = () =>
    cluster.members.map(({ node }) => node?.cluster.access.tokens.all[0].requestsPerSecond);
  const asked = { token: root, path: `${tokensPath}/${body.id}/limit` };
  await cluster.ask(second, { ...asked, method: "PUT", json: { requestsPerSecond: 1 } });
  deepEqual(limits(), [1, 1, 1]);
  deepEqual(await cluster.statuses(body.token), [200, 200, 200]);
  deepEqual(await cluster.statuses(body.token), [429, 429, 429]);
  await cluster.ask(first, { ...asked, method: "DELETE" });
  deepEqual(await cluster.statuses(body.token), [200, 200, 200]);
});

test("a cluster never opens: not after a kill at its first token, not on a new member", async (cluster) => {
  const { members, world: { network } } = cluster;
  const { body } = await cluster.create(members[0], "a");
  for (const member of members) {
    member.kill();
    cluster.cutOff(member);
    cluster.rootless.add(member.name);
    member.start();
  }
  await cluster.until(() => members.every(({ door }) => door !== undefined));
  deepEqual(await cluster.statuses(), [401, 401, 401]);
  deepEqual(await cluster.statuses(body.token), [503, 503, 503], "it may have been revoked");
  network.heal();
  await cluster.settled();
  network.weather.delayMs = 20;
  const joined = cluster.join("n4", "router");
  await cluster.until(() => joined.door !== undefined, 1);
  equal(joined.node?.cluster.access.isClosed, false, "it is asked before it has caught up");
  equal((await cluster.ask(joined, {})).status, 401);
});

const rarer: readonly Parameters<typeof test>[] = [
  ["the first token needs all members, and a later one does not", async (cluster) => {
    const { leader = cluster.members[0] } = cluster;
    const [away] = cluster.members.filter((member) => member !== leader);
    const change = { step: "quota", prefix: "a", sizeBytesMax: 1 } as const;
    await leader.node?.cluster.run({ kind: "access", change }, leader.deadline(1_000));
    await away.stop();
    await cluster.sleep(100);
    equal((await cluster.create(leader, "a")).body.reason, "member_missing");
    away.start();
    await cluster.settled();
    equal((await cluster.create(leader, "a")).status, 200);
    away.kill();
    equal((await cluster.create(leader, "b")).status, 200);
  }],
  ["an order for a token is repeated when its leader dies", async (cluster) => {
    const { leader = cluster.members[0] } = cluster;
    const [asked] = cluster.members.filter((member) => member !== leader);
    await cluster.create(asked, "first");
    cluster.world.network.weather.delayMs = 5;
    const creating = cluster.create(asked, "a");
    await cluster.until(() => leader.node?.cluster.access.tokens.size === 2, 1);
    leader.kill();
    const { status, body } = await creating;
    deepEqual([status, (await cluster.ask(asked, body)).status], [200, 200]);
  }],
  ["one wrong clock neither ends a token nor keeps it", async (cluster) => {
    const [ahead, behind] = cluster.members;
    const { body } = await cluster.create(ahead, "a");
    const path = `${tokensPath}/${body.id}/rotate`;
    ahead.jump(3_600_000);
    behind.jump(-3_600_000);
    await cluster.ask(ahead, { token: root, method: "POST", path, json: { keepOld: "3s" } });
    await cluster.sleep(1_500);
    deepEqual(await cluster.statuses(body.token), [200, 200, 200]);
    await cluster.sleep(2_500);
    deepEqual(await cluster.statuses(body.token), [401, 401, 401]);
  }],
  ["a cluster that is recovered from one folder keeps its tokens", async (cluster) => {
    const [last] = cluster.members;
    const { body } = await cluster.create(last, "a");
    for (const member of cluster.members) member.kill();
    const clock = new SimClock(cluster.scheduler);
    const disk = new SimDisk(last.image, { clock, latencyMs: () => 1 });
    await recoverQuorum({
      disk,
      clock,
      random: cluster.world.random,
      logger: silentLogger,
      dataDirectory,
      isConfirmed: true,
    });
    cluster.rootless.add(last.name);
    last.start();
    await cluster.until(() => last.door !== undefined);
    deepEqual(
      [(await cluster.ask(last, {})).status, (await cluster.ask(last, body)).status],
      [401, 200],
    );
  }],
];
for (const row of fewOf(1, rarer)) test(...row);

// Guarantee: SEC-2
Deno.test(
  "revocation and rotation hold over failovers",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: 4 }, async (share) => {
    for (const seed of share.of(numbersTo(30))) await simulateTokens(seed);
  }),
);

test("a node that has missed a new token never calls it unknown", async (cluster) => {
  const { members, world: { network } } = cluster;
  await cluster.create(members[0], "first");
  const leader = cluster.leader ?? members[0];
  const follower = members.findLast((member) => member !== leader) ?? members[2];
  cluster.cutOff(follower);
  const { body: { token } } = await cluster.create(leader, "new");
  deepEqual(await cluster.statuses(token), members.map((one) => one === follower ? 503 : 200));
  network.heal();
  await cluster.settled();
  deepEqual(await cluster.statuses(token), [200, 200, 200]);
  deepEqual(await cluster.statuses(token.slice(0, -32) + "0".repeat(32)), [401, 401, 401]);
});
