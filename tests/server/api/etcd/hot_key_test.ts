import { deepEqual, equal, ok } from "node:assert/strict";
import type { Json } from "../../../conformance/caller.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { openPorts, type SimPort } from "./sim_port.ts";

const key = "hot";
const exists = { key, target: "VERSION", result: "GREATER", version: 0 };
const put = (value: string, fields: object = {}) => ({
  request_put: { key, value, prev_kv: true, ...fields },
});

/** Sends transactions at once through all nodes. None may fail. Returns the responses in the order of their commits. */
async function race(
  ports: SimPort[],
  count: number,
  txnOf: (at: number) => object,
): Promise<Json[]> {
  const responses = await ports[0].member.scheduler.until(Promise.all(
    Array.from({ length: count }, (_, at) => ports[at % ports.length].send("kv/txn", txnOf(at))),
  ));
  deepEqual(responses.flatMap(({ message }) => message ?? []), []);
  return responses.sort((left, right) => left.header.revision - right.header.revision);
}

const previousOf = ({ responses }: Json): Json => responses[0].response_put.prev_kv;

for (const shardCount of [1, 3]) {
  Deno.test(`etcd: transactions on a hot key all commit, with ${shardCount} shards`, async () => {
    const ports = await openPorts(simWorld(), 3, { shardCount, diskLatencyMs: 5 });
    const far = (at: number) => ({ request_put: { key: `far/${at}` } });
    await ports[0].put(key, "off");
    const bounded = await race(ports, 48, (at) => ({
      compare: [{ ...exists, result: "LESS", version: 41 }],
      success: [put("off"), far(at)],
    }));
    deepEqual(
      bounded.filter(({ succeeded }) => succeeded).map((one) => Number(previousOf(one).version)),
      Array.from({ length: 40 }, (_, at) => at + 1),
    );

    const toggles = await race(ports, 18, (at) => ({
      compare: [{ key, target: "VALUE", value: "off" }],
      success: [put("on"), far(at)],
      failure: [put("off"), far(at)],
    }));
    deepEqual(
      toggles.map((one) => [one.succeeded === true, previousOf(one).value]),
      toggles.map((_, at) => at % 2 === 0 ? [true, "off"] : [false, "on"]),
    );

    const mod_revision = await ports[0].put(key);
    const swaps = await race(ports, 12, (at) => ({
      compare: [{ key, target: "MOD", mod_revision }],
      success: [put("won"), far(at)],
      failure: [put("lost"), far(at)],
    }));
    deepEqual(swaps.map(({ succeeded }) => succeeded === true), swaps.map((_, at) => at === 0));

    // A commit cannot compare with a future revision, so these conflict until they queue.
    const queued = await race(ports, 48, (at) => ({
      compare: [{ key, target: "MOD", result: "LESS", mod_revision: 2 ** 52 }],
      success: [put("off"), far(at)],
    }));
    equal(new Set(queued.map((one) => previousOf(one).version)).size, 48);
  });
}

Deno.test("etcd: a stream of puts starves no transaction on their key", async () => {
  const world = simWorld();
  const ports = await openPorts(world, 3, { diskLatencyMs: 5 });
  const { ID: lease } = await ports[0].call("lease/grant", { TTL: 600 });
  const create_revision =
    (await ports[0].call("kv/put", { key, value: "v", lease })).header.revision;
  let isOver = false;
  const writers = ports.map(async (port) => {
    while (!isOver) ok((await port.send("kv/put", { key, value: "v", lease })).header);
  });
  const txns = [
    { compare: [exists], success: [put("v", { lease })] },
    { compare: [{ key, target: "CREATE", create_revision }], success: [put("v", { lease })] },
    { compare: [{ key, target: "LEASE", lease }], success: [put("v", { ignore_lease: true })] },
    { success: [put("", { ignore_value: true, lease })] },
  ];
  const responses = await race(ports, 12, (at) => txns[at % txns.length]);
  equal(responses.filter(({ succeeded }) => succeeded).length, 12);
  isOver = true;
  await world.scheduler.until(Promise.all(writers));
});

Deno.test("etcd: contended compares across shards agree with the state below their commits", async () => {
  const ports = await openPorts(simWorld(), 3, { shardCount: 3, diskLatencyMs: 5 });
  const keys = ["a", "b", "c"];
  let revision = 0;
  for (const name of keys) revision = await ports[0].put(name);
  const fields = [["CREATE", "create_revision"], ["MOD", "mod_revision"], ["VERSION", "version"]];
  const operands = [0n, 2n, BigInt(revision), 2n ** 63n - 1n, -(2n ** 63n)];
  const results = ["GREATER", "LESS", "EQUAL", "NOT_EQUAL"];
  const check = async (at: number): Promise<void> => {
    const [[target, field], result, operand] = [fields[at % 3], results[at % 4], operands[at % 5]];
    const compared = keys[at % 7 % 3];
    const branch = [
      { request_range: { key: compared } },
      ...keys.map((name, slot) =>
        (at + slot) % 7 < 2
          ? { request_delete_range: { key: name } }
          : { request_put: { key: name } }
      ),
    ];
    const { succeeded = false, responses, message } = await ports[at % 3].send("kv/txn", {
      compare: [{ key: compared, target, result, [field]: String(operand) }],
      success: branch,
      failure: branch,
    });
    equal(message, undefined);
    const own = BigInt(responses[0].response_range.kvs?.[0][field] ?? 0);
    const expected = [own > operand, own < operand, own === operand, own !== operand][at % 4];
    equal(succeeded, expected, `${target} ${own} ${result} ${operand}`);
  };
  await ports[0].member.scheduler.until(
    Promise.all(Array.from({ length: 60 }, (_, at) => check(at))),
  );
  deepEqual(ports.flatMap(({ member }) => member.fatal), []);
});
