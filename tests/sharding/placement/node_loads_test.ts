import { deepEqual, equal } from "node:assert/strict";
import {
  fitsOneThread,
  loadBetween,
  nearerToClients,
  type NodeLoad,
  wouldSpreadingHelp,
} from "../../../sharding/placement/node_loads.ts";

function loadAt(host: string, given: Partial<NodeLoad> & Pick<NodeLoad, "busyRatio">): NodeLoad {
  return {
    member: { nodeId: 1, name: host, peerAddress: `${host}:4513` },
    waitRatio: 0,
    busyCores: given.busyRatio,
    coreCount: 2,
    idleCores: undefined,
    requestsPerSecond: 0,
    roundTripMs: 0,
    ...given,
  };
}

Deno.test("loadBetween() gives averages, and nothing across a restart", () => {
  const counters = { threadSeconds: 1, processSeconds: 2, coreCount: 2, requestCount: 10 };
  const before = { ...counters, atMs: 1_000 };
  const after = { ...counters, atMs: 5_000, threadSeconds: 3, processSeconds: 6, requestCount: 50 };
  const expected = loadAt("a", { busyRatio: 0.5, busyCores: 1, requestsPerSecond: 10 });
  const known = { member: expected.member, roundTripMs: 0 };
  deepEqual(loadBetween([before, after], known), expected);
  equal(loadBetween([after, before], known), undefined);
  equal(loadBetween([after, { ...before, atMs: 9_000 }], known), undefined);
});

Deno.test("wouldSpreadingHelp() needs a saturated thread, and a node with idle CPU", () => {
  const helps = (host: string, other: Partial<NodeLoad> = {}, busyRatio = 0.9) =>
    wouldSpreadingHelp(
      loadAt("127.0.0.1", { busyRatio, busyCores: 1.2 }),
      [loadAt(host, { busyRatio: 0.4, ...other })],
    );
  equal(helps("10.0.0.2"), true);
  equal(helps("10.0.0.2", { coreCount: 1 }), true);
  equal(helps("10.0.0.2", {}, 0.7), false, "not saturated");
  equal(helps("10.0.0.2", { busyRatio: 0.85 }), false, "as busy");
  equal(helps("10.0.0.2", { idleCores: 0.2 }), false, "other programs use its machine");
  equal(helps("127.0.0.2"), false, "one small machine");
  equal(helps("127.0.0.2", { coreCount: 8 }), true, "one large machine");
});

Deno.test("nearerToClients() ignores nearby nodes, small differences and monitoring", () => {
  const isNearer = (own: number, requestsPerSecond: number, roundTripMs: number) =>
    nearerToClients(
      loadAt("a", { busyRatio: 0, requestsPerSecond: own }),
      [loadAt("b", { busyRatio: 0, requestsPerSecond, roundTripMs })],
    ) !== undefined;
  deepEqual(
    [isNearer(50, 100, 20), isNearer(50, 100, 1), isNearer(60, 100, 20), isNearer(0, 3, 20)],
    [true, false, false, false],
  );
});

Deno.test("Waiting spreads leaders within a machine only if it affects one node", () => {
  const helps = (host: string, other: Partial<NodeLoad>): boolean =>
    wouldSpreadingHelp(
      loadAt("127.0.0.1", { busyRatio: 0.2, waitRatio: 0.7 }),
      [loadAt(host, { busyRatio: 0.1, ...other })],
    );
  equal(helps("127.0.0.1", { waitRatio: 0.1 }), true);
  equal(helps("127.0.0.1", { waitRatio: 0.1, idleCores: 0 }), false, "a busy machine");
  equal(helps("127.0.0.1", { waitRatio: 0.4, idleCores: 8 }), false, "one limit for both");
  equal(helps("10.0.0.2", { waitRatio: 0.4 }), true, "a limit for each");
});

Deno.test("Idle nodes fit one thread, however little CPU it got when it was saturated", () => {
  const fits = (busyRatio: number): boolean =>
    fitsOneThread([..."abc"].map((host) => loadAt(host, { busyRatio })), 2);
  deepEqual([fits(0.015), fits(0.05)], [true, false]);
});
