import { deepEqual, throws } from "node:assert/strict";
import {
  checkIntroduction,
  identityOf,
} from "../../../../sharding/cluster/bootstrap/introduction.ts";
import type { MemberIntroduction } from "../../../../sharding/cluster/state/member.ts";
import { plainLayout } from "../../../../sharding/cluster/state/shard_layout.ts";
import { introduction, member } from "../member_fixture.ts";

Deno.test("checkIntroduction() takes what is right, and nothing beside it", () => {
  const who = introduction("node-1.a_b");
  deepEqual(checkIntroduction({ ...who, more: 1 } as MemberIntroduction), who);
  for (const role of ["data", "learner", "witness", "router"] as const) {
    checkIntroduction({ ...who, role });
  }
});

const wrong: readonly Record<string, unknown>[] = [
  { name: "" },
  { name: "-a" },
  { name: "a b" },
  { name: "a".repeat(64) },
  { name: 1 },
  { role: "king" },
  { role: undefined },
  { zone: undefined },
  { zone: "z".repeat(1_025) },
  { peerAddress: 1 },
  { apiUrl: null },
  { nonce: "" },
  { nonce: "G".repeat(32) },
  { nonce: "0".repeat(31) },
];

Deno.test("checkIntroduction() refuses what is not right", () => {
  for (const given of wrong) {
    const who = { ...introduction("a"), ...given } as MemberIntroduction;
    throws(() => checkIntroduction(who), { code: "invalid" }, JSON.stringify(given));
  }
});

Deno.test("identityOf() says who a node is by what it was granted", () => {
  const founders = [member(1), member(2)];
  const grant = { clusterId: "c", nodeId: 2, role: "data", founders, isFounder: true } as const;
  const who = introduction("n2");
  deepEqual(identityOf(grant, who), {
    ...grant,
    nodeName: "n2",
    nonce: who.nonce,
    lastSegment: 0,
    ...plainLayout,
  });
  const layout = { shardCount: 4, partition: { kind: "whole" } } as const;
  const { shardCount, partition } = identityOf({ ...grant, ...layout }, who);
  deepEqual({ shardCount, partition }, layout);
});
