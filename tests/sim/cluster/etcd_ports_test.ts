import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { latin1Bytes, SeededRandom } from "../../../storage/env/mod.ts";
import { Responses } from "../../server/api/etcd/gateway_client.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { EtcdPorts } from "./etcd_ports.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";

const base = { roles: ["data", "data", "data"], isHeadless: true, options: {} } as const;
const layouts: readonly PlainLayout[] = [
  { ...base, shardCount: 1 },
  { ...base, shardCount: 2 },
  { ...base, shardCount: 2, replicaCount: 3 },
];
const [key, name] = [btoa("k"), btoa("lock")];
const queue = { key: btoa("lock/"), range_end: btoa("lock0") };
const impatient = { headers: { hasleader: "true" } };
const noLeader = { code: 14, message: "etcdserver: no leader" };

function isolate({ network, members }: PlainCluster, { address }: SimMember): void {
  for (const other of members) {
    network.cuts.add(`${address}>${other.address}`).add(`${other.address}>${address}`);
  }
}

/** Returns a body that stays open after a message. */
function openBody(message: object): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start: (input) => input.enqueue(latin1Bytes(JSON.stringify(message))),
  });
}

Deno.test(
  "etcd: a cut-off node soon ends the calls that require a leader, and the other nodes end none",
  withShare(2, async (share) => {
    for (const seed of share.of(numbersTo(24))) {
      using cluster = new PlainCluster(seed, layouts[seed % 3]);
      using ports = new EtcdPorts();
      const { scheduler, network } = cluster;
      const pair = await cluster.settle();
      const [cut, healthy] = seed % 2 === 0 ? pair : pair.toReversed();
      const open = async (
        member: SimMember,
        [path, message]: readonly [string, object],
        options = {},
      ) => {
        const sent = ports.send(member, `/v3/${path}`, { body: openBody(message), ...options });
        const responses = new Responses(await scheduler.until(sent));
        await scheduler.until(responses.next());
        return responses;
      };
      for (const ID of [1, 2, 3]) {
        await scheduler.until(ports.call(cut, ["lease/grant", { ID, TTL: 600 }]));
      }
      const held = await scheduler.until(ports.call(cut, ["lock/lock", { name, lease: 1 }]));
      const watch = ["watch", { create_request: { key } }] as const;
      const streams = [
        watch,
        ["lease/keepalive", { ID: 1 }],
        ["election/observe", {
          name,
        }],
      ] as const;
      const ending = [];
      for (const one of streams) {
        ending.push(rejects((await open(cut, one, impatient)).next(), noLeader));
      }
      const lasting = [await open(cut, watch), await open(healthy, watch, impatient)];
      const calls = [ports.call(cut, ["lock/lock", { name, lease: 2 }], impatient)];
      await scheduler.run(500);
      const patient = ports.call(cut, ["lock/lock", { name, lease: 3 }]);
      const probing = ports.send(cut, "/grpc.health.v1.Health/Watch", { body: new Uint8Array(5) });
      const probe = (await scheduler.until(probing)).body?.getReader();
      ok(probe !== undefined);
      const health = async () => (await scheduler.until(probe.read())).value?.at(-1);
      equal(await health(), 1);
      await scheduler.run(5_000);

      isolate(cluster, cut);
      const write = ports.call(cut, ["kv/put", { key: btoa("other") }], impatient);
      await scheduler.run(500);
      calls.push(ports.call(cut, ["kv/range", { key }]));
      await scheduler.until(Promise.all([...ending, write]), 2_000);
      equal((await write).message, "etcdserver: request timed out");
      for (const one of [...streams, ["kv/put", { key }] as const]) {
        calls.push(ports.call(cut, one, impatient));
      }
      for (const { code, message } of await scheduler.until(Promise.all(calls), 300)) {
        deepEqual({ code, message }, noLeader);
      }
      equal(await health(), 2);

      await scheduler.run(12_000);
      network.heal();
      equal(await health(), 1);
      ok((await scheduler.until(ports.call(cut, ["kv/put", { key }], impatient))).header);
      for (const one of lasting) equal((await scheduler.until(one.next())).events.length, 1);
      await scheduler.until(ports.call(healthy, ["lock/unlock", held]));
      equal((await scheduler.until(patient, 15_000)).key, btoa("lock/3"));
    }
  }),
);

Deno.test(
  "etcd: a lock has one holder through partitions, crashes and repeated calls",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(30))) {
      using cluster = new PlainCluster(seed, layouts[seed % 3]);
      using ports = new EtcdPorts();
      const { scheduler, network, members } = cluster;
      await cluster.settle();
      const random = new SeededRandom(seed);
      const pause = (msMax: number) =>
        new Promise<undefined>((resolve) =>
          scheduler.after(random.below(msMax), () => resolve(undefined))
        );
      /** Repeats a call on any node until it succeeds, and cancels the slow attempts. */
      const insist = async (path: string, request: object) => {
        for (;; await pause(50)) {
          const controller = new AbortController();
          const options = { signal: controller.signal, ...random.below(2) === 0 && impatient };
          const result = await Promise.race([
            ports.call(members[random.below(3)], [path, request], options),
            pause(2_000),
          ]);
          if (result?.header !== undefined) return result;
          ok(
            result === undefined || result.code === 14 || result.code === 2,
            JSON.stringify(result),
          );
          controller.abort();
        }
      };
      const state = { holder: 0, fence: 0, turnCount: 0, isOver: false };
      const compete = async (lease: number) => {
        while (!state.isOver) {
          const { leader } = await insist("election/campaign", { name, lease });
          equal(state.holder, 0);
          ok(Number(leader.rev) > state.fence);
          Object.assign(state, {
            holder: lease,
            fence: Number(leader.rev),
            turnCount: state.turnCount + 1,
          });
          await pause(1_500);
          equal((await insist("election/leader", { name })).kv.create_revision, leader.rev);
          state.holder = 0;
          await insist("election/resign", { leader });
        }
      };
      const disturb = async () => {
        for (let count = 0; count < 6 || state.turnCount < 12; count++) {
          const member = members[random.below(3)];
          if (random.below(3) === 0) member.kill();
          else isolate(cluster, member);
          await pause(5_000);
          network.heal();
          if (!member.isUp) member.start();
          await pause(3_000);
        }
        state.isOver = true;
      };
      const leases = numbersTo(4);
      for (const ID of leases) {
        await scheduler.until(ports.call(members[0], ["lease/grant", { ID, TTL: 3_600 }]));
      }
      await scheduler.until(Promise.all([disturb(), ...leases.map(compete)]), 300_000);
      await scheduler.run(15_000);
      equal((await scheduler.until(insist("kv/range", queue))).count, undefined);
    }
  }),
);

Deno.test("etcd: a node that restarts alone refuses logins and watches in words that clients retry", async () => {
  using cluster = new PlainCluster(1, layouts[0]);
  using ports = new EtcdPorts();
  const { scheduler, members } = cluster;
  const [member] = await cluster.settle();
  for (const one of members) one.kill();
  member.start();
  await scheduler.run(1_000);
  ok(member.node !== undefined);
  // As in a cluster that has issued tokens.
  Object.defineProperty(member.node.cluster, "isAccessBehind", { value: true });
  for (const path of ["auth/authenticate", "watch"]) {
    const { code, message } = await scheduler.until(ports.call(member, [path, {}]));
    equal(code, 14);
    ok(message.startsWith("Cannot authenticate"), message);
    equal(
      (await scheduler.until(ports.call(member, [path, {}], impatient), 500)).message,
      noLeader.message,
    );
  }
});
