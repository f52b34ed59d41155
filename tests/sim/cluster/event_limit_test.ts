import { deepEqual, equal } from "node:assert/strict";
import { applyMeta, emptyMetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { LeaseCluster } from "./leases/lease_cluster.ts";

Deno.test("concurrent undo events of a limited token stop at the daily limit, through any node", async () => {
  const root = "administrator-secret";
  const tokensOf = () => [{ name: "root", token: root }];
  using cluster = await LeaseCluster.open({ shardCount: 1, tokensOf });
  cluster.headers = { authorization: `Bearer ${root}` };
  const rights = [{ prefix: "shop/", can: "write" }];
  const { token } = await cluster.ok("POST admin/tokens", { name: "shop", rights });
  await cluster.scheduler.run(1_000);
  const [line, body] = ["POST undo/events?prefix=shop/", { summary: "began" }];
  const headers = { authorization: `Bearer ${token}` };
  const replies = await cluster.scheduler.until(Promise.all(Array.from(
    { length: 150 },
    (_, at) => cluster.send(line, { body, headers, via: cluster.members[at % 3] }),
  )));
  const countOf = (recorded: boolean) =>
    replies.filter((one) => one.body.recorded === recorded).length;
  deepEqual([countOf(true), countOf(false)], [100, 50]);
  equal((await cluster.ok(line, body)).recorded, true);
  await cluster.scheduler.run(1_000);
  const { events } = await cluster.ok("GET events?limit=1000");
  equal(events.filter(({ kind }: { kind: string }) => kind === "undo").length, 101);
});

Deno.test("the daily limit counts by the times of entries, and binds no entry without it", () => {
  const event = { kind: "undo", node: "", groupId: 0, term: 0, reason: "" } as const;
  const limited = { kind: "event", event, dailyCountMax: 1 } as const;
  const dayMicros = 86_400_000_000;
  const { state } = applyMeta(emptyMetaState, limited, 5);
  equal(applyMeta(state, limited, dayMicros + 4).state, state);
  equal(applyMeta(state, limited, dayMicros + 5).state.events.length, 2);
  equal(applyMeta(state, { kind: "event", event }, 6).state.events.length, 2);
});
