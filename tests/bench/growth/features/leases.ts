/**
 * Leases, locks and elections.
 *
 * @module
 */
import { columnOf, each, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";

export const leaseFeatures: readonly Feature[] = [
  feature({
    name: "Grant, use and revoke leases (leases)",
    size: 80,
    sizes: { python: 30, memory: 500 },
    prepare: (scene) => ({
      input: { ids: scene.documents().map(([id]) => id) },
      expected: scene.size,
      verify: scene.counts(0),
    }),
    async http(http, { prefix, ids }) {
      const leases = await each(ids, async (name) => {
        const { id } = await http.call("POST /v1/leases", { ttl: "1h" });
        await http.call(`PUT /v1/kv/${prefix}${name}?lease=${id}`, 1);
        await http.call(`PUT /v1/leases/${id}`);
        return id;
      });
      return (await each(leases, (id) => http.call(`DELETE /v1/leases/${id}`))).length;
    },
    async typescript(db, { prefix, ids }) {
      const leases = await each(ids, () => db.lease("1h"));
      await each(leases, (lease, at) => db.set(prefix + ids[at], 1, { lease }));
      const count = await db.count({ prefix });
      await each(leases, (lease) => lease.revoke());
      return count;
    },
    memory: true,
    python: `
      leases = [db.lease(3600) for _ in ids]
      for id, lease in zip(ids, leases):
          db.set(prefix + id, 1, lease=lease)
      count = db.count(prefix)
      for lease in leases:
          lease.revoke()
      return count`,
    async etcd(etcd, { prefix, size, ids }) {
      const leases = await each(ids, async (id) => {
        const { ID } = await etcd.call("Lease/LeaseGrant", { TTL: 3_600n });
        await etcd.call("KV/Put", { key: prefix + id, value: "1", lease: ID });
        return { ID };
      });
      let renewedCount = 0;
      await etcd.stream("Lease/LeaseKeepAlive", leases, () => ++renewedCount === size);
      const listed = await etcd.call("Lease/LeaseLeases", {});
      await each(leases, (lease) => etcd.call("Lease/LeaseRevoke", lease));
      return listed.leases.length;
    },
  }),
  feature({
    name: "Lease table (leases)",
    size: 1_500,
    shares: "data",
    async prepare({ http, size }) {
      // The table has the leases of the smaller size too.
      const { length } = await Array.fromAsync(http.pages("GET /v1/leases?limit=1000", "leases"));
      await each(times(size - length, () => "1h"), (ttl) => http.call("POST /v1/leases", { ttl }));
      return { expected: size };
    },
    http: async (http) =>
      (await Array.fromAsync(http.pages("GET /v1/leases?limit=100", "leases"))).length,
    cli: async (ankylo) => columnOf(await ankylo(`lease list`), "lease").length,
  }),
  feature({
    name: "Show and revoke one lease (keys)",
    size: 1_000,
    async prepare(scene) {
      const etcdId = `${1 + scene.random.below(2 ** 32)}`;
      const { id } = await scene.http.call("POST /v1/leases", { ttl: "1h", etcdId });
      await scene.store(scene.documents(), { lease: id });
      return { input: { id, etcdId }, expected: scene.size, verify: scene.counts(0) };
    },
    async http(http, { id }) {
      const { keys } = await http.call(`GET /v1/leases/${id}`);
      await http.call(`DELETE /v1/leases/${id}`);
      return keys.length;
    },
    async cli(ankylo, { prefix, id }) {
      const shown = await ankylo(`lease show ${id}`);
      await ankylo(`lease revoke ${id}`);
      return shown.split(prefix).length - 1;
    },
    async etcd(etcd, { etcdId }) {
      const { keys } = await etcd.call("Lease/LeaseTimeToLive", { ID: BigInt(etcdId), keys: true });
      await etcd.call("Lease/LeaseRevoke", { ID: BigInt(etcdId) });
      return keys.length;
    },
  }),
  feature({
    name: "Waiters for one lock (waiters)",
    size: 20,
    sizes: { etcd: 40 },
    prepare: ({ size }) => ({ expected: size }),
    async typescript(db, { prefix, size }) {
      const increment = async () => db.set(prefix, (await db.get<number>(prefix) ?? 0) + 1);
      await Promise.all(times(size, () => db.lock(prefix, increment, { wait: "2m" })));
      return await db.get(prefix);
    },
    python: `
      async def increment():
          async with db.lock(prefix, wait=120):
              await db.set(prefix, await db.get(prefix, 0) + 1)
      await asyncio.gather(*(increment() for _ in range(size)))
      return await db.get(prefix)`,
    async etcd(etcd, { prefix, size }) {
      const keys = await Promise.all(times(size, async () => {
        const { ID } = await etcd.call("Lease/LeaseGrant", { TTL: 3_600n });
        const { key } = await etcd.call("v3lockpb.Lock/Lock", { name: prefix, lease: ID });
        await etcd.call("v3lockpb.Lock/Unlock", { key });
        return etcd.text(key);
      }));
      return new Set(keys).size;
    },
  }),
  feature({
    name: "Election (candidates)",
    size: 30,
    prepare: ({ size }) => ({ expected: times(size, (at) => `${at}`) }),
    async etcd(etcd, { prefix: name, size }) {
      const leases = await each(
        times(size, () => 3_600n),
        (TTL) => etcd.call("Lease/LeaseGrant", { TTL }),
      );
      return await Promise.all(leases.map(async ({ ID }, at) => {
        const { leader } = await etcd.call("v3electionpb.Election/Campaign", { name, lease: ID });
        await etcd.call("v3electionpb.Election/Proclaim", { leader, value: `${at}` });
        const { kv } = await etcd.call("v3electionpb.Election/Leader", { name });
        await etcd.call("v3electionpb.Election/Resign", { leader });
        return etcd.text(kv.value);
      }));
    },
  }),
  feature({
    name: "Lock table (locks)",
    size: 200,
    shares: "data",
    async prepare(scene) {
      await scene.store(scene.documents().map(([id, { owner }]) => [id, { holder: owner }]), {
        ttl: "1h",
      });
      return { expected: scene.size };
    },
    cli: async (ankylo, { prefix }) =>
      columnOf(await ankylo(`locks --prefix ${prefix}`), "holder").length,
  }),
];
