/**
 * Races of the jobs that sweep, remove and repair leases.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { LeaseRepair } from "../../../server/node/lease_repair.ts";
import { onLease } from "../../../sharding/shard/commands/lease_mutation.ts";
import { leaseIdOfEtcd } from "../../../sharding/shard/model/lease.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { EtcdPorts } from "../cluster/etcd_ports.ts";
import { keysOf } from "../cluster/leases/lease_cluster.ts";
import type { RaceScenario } from "./race.ts";
import { RaceCluster } from "./race_cluster.ts";

/** The ways in which a key leaves its lease, and stays a member until the sweep. */
const departures = { "deleted": "DELETE kv/k", "overwritten": "PUT kv/k" };

export const leaseRaces: readonly RaceScenario[] = [
  ...Object.entries(departures).map(([how, line]): RaceScenario => ({
    race: "lease sweep",
    when: `a key that was ${how} is attached again`,
    async run(race) {
      using cluster = await RaceCluster.open({ shardCount: 2 });
      const lease = await cluster.grant("1h", ["k"]);
      const attach = (keys: readonly string[]): Promise<unknown> =>
        cluster.ok("POST txn", {
          mutations: keys.map((key) => ({ op: "set", key, value: 1, lease })),
        });
      await cluster.ok(line, line.startsWith("PUT") ? 2 : undefined);
      await race.lose({
        pass: cluster.pass,
        start: () => attach(keysOf("more/", 64)),
        interfere: () => attach(["k"]),
      });
      await cluster.ok(`DELETE leases/${lease}`);
      deepEqual(await cluster.keys(), [], "A key outlives its lease");
    },
  })),
  {
    race: "lease removal",
    when: "the next leader removes the lease, and its ID is granted again",
    async run(race) {
      using cluster = await RaceCluster.open({ isHeadless: true });
      using ports = new EtcdPorts();
      await grantAndPut(cluster, ports);
      await race.lose({
        pass: cluster.pass,
        start: () => void ports.call(cluster.leader, ["lease/revoke", { ID: 7 }]),
        async interfere() {
          await cluster.changeLeader();
          await grantAndPut(cluster, ports);
        },
      });
      equal(await keyCountOf(cluster), 1);
    },
  },
  {
    race: "lease repair",
    when: "the ID of the lost lease is granted again",
    async run(race) {
      using cluster = await RaceCluster.open({ isHeadless: true });
      using ports = new EtcdPorts();
      await grantAndPut(cluster, ports);
      // The key stays without its lease, as after a forced recovery.
      const mutations = [onLease({ action: "end", lease: leaseIdOfEtcd(7n) })];
      await cluster.commit({ kind: "transaction", checks: [], mutations, reads: [] });
      const { leader } = cluster;
      ok(leader.node !== undefined);
      const repair = new LeaseRepair({ database: leader.node.database, logger: silentLogger });
      let step = Promise.resolve();
      await race.lose({
        pass: cluster.pass,
        start: () => void (step = repair.step(() => leader.deadline(5_000))),
        interfere: () => grantAndPut(cluster, ports),
      });
      await cluster.scheduler.until(step);
      deepEqual([await keyCountOf(cluster), repair.report], [1, []]);
    },
  },
];

async function grantAndPut(cluster: RaceCluster, ports: EtcdPorts): Promise<void> {
  const grant = ["lease/grant", { ID: 7, TTL: 600 }] as const;
  for (const call of [grant, ["kv/put", { key: btoa("k"), lease: 7 }] as const]) {
    const reply = await cluster.scheduler.until(ports.call(cluster.leader, call));
    ok(reply.header, JSON.stringify(reply));
  }
}

async function keyCountOf(cluster: RaceCluster): Promise<number> {
  return (await cluster.ask(({ database }, options) =>
    database.scan({}, { ...options, limit: 10 })
  ))
    .entries.length;
}
