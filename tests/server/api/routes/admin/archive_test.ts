import { deepEqual, equal, match } from "node:assert/strict";
import {
  archiveState,
  archiveStatus,
  smallArchives,
  target,
} from "../../archive_tasks/archived_node.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";

Deno.test("GET /v1/admin/archive says what would be lost with the cluster", async () => {
  const h = harness({}, idleNode({ archives: await smallArchives() }));
  const { archives: [shown] } = await (await h.send("GET", "/v1/admin/archive")).json();
  deepEqual([shown.target, shown.node, shown.phase], [target, "node1", "shipping"]);
  deepEqual([shown.protected, shown.rpoMs, shown.waiting], [true, 800, null]);
  equal(shown.archivedTo, "2026-12-06T03:00:00.000000Z");
  equal(shown.gaps[0].reason, "the store was away");
  const { archives: [short] } = await (await h.send("GET", "/v1/status")).json();
  deepEqual(short, { target, node: "node1", protected: true, rpoMs: 800 });
});

Deno.test("GET /v1/admin/archive?up_to_now waits for the log, but not for a store that is away", async () => {
  const asked: string[] = [];
  const archives = await smallArchives({
    archived: (given) => {
      asked.push(given);
      return Promise.reject(new Error("the store is away"));
    },
  });
  const h = harness({}, idleNode({ archives }));
  equal((await h.send("GET", "/v1/admin/archive?up_to_now")).status, 200);
  deepEqual(asked, [target]);
});

Deno.test("GET /v1/admin/archive waits for the first archiver of a new cluster", async () => {
  const states: ReturnType<typeof archiveState>[] = [];
  const archives = await smallArchives({
    states: () => states,
    claimed: () => Promise.resolve().then(() => void states.push(archiveState())),
  });
  const h = harness({}, idleNode({ archives }));
  const { archives: [shown] } = await (await h.send("GET", "/v1/admin/archive")).json();
  equal(shown?.target, target);
});

Deno.test("GET /v1/admin/archive shows an archive whose node is silent", async () => {
  const archives = await smallArchives({
    states: () => [archiveState({ archiverId: 9 })],
    status: () => undefined,
  });
  const h = harness({}, idleNode({ archives }));
  const { archives: [shown] } = await (await h.send("GET", "/v1/admin/archive")).json();
  deepEqual([shown.phase, shown.protected, shown.rpoMs], ["silent", false, null]);
});

Deno.test("DELETE /v1/admin/archive forgets one that nobody works for", async () => {
  const path = `/v1/admin/archive?target=${encodeURIComponent(target)}`;
  const answers = [
    { isDone: true },
    { isDone: false, code: "in_use", reason: "node1 works for it" },
  ] as const;
  for (const answer of answers) {
    const archives = await smallArchives({ forget: () => Promise.resolve(answer) });
    const response = await harness({}, idleNode({ archives })).send("DELETE", path);
    if (answer.isDone) deepEqual(await response.json(), { forgotten: true });
    else match(String((await problem(response, 409, "refused")).detail), /node1 works for it$/);
  }
});

Deno.test("metrics name the archives that this node works for, and no others", async () => {
  const archives = await smallArchives({
    states: () => [archiveState(), archiveState({ target: "s3://other/a" })],
    status: (given) =>
      given === target
        ? archiveStatus({ lastDrill: { atMs: 5_000, isPassed: false, rpoMs: 1, rtoMs: 2_000 } })
        : undefined,
  });
  const text = await (await harness({}, idleNode({ archives })).send("GET", "/metrics")).text();
  for (
    const line of [
      `ankylo_archive_protected{target="${target}"} 1`,
      `ankylo_archive_rpo_seconds{target="${target}"} 0.8`,
      `ankylo_archive_pieces_total{target="${target}"} 1`,
      `ankylo_archive_drill_failed{target="${target}"} 1`,
      `ankylo_archive_last_full_time{target="${target}"} 1796266800`,
    ]
  ) equal(text.split("\n").includes(line), true, `${line}\n${text}`);
  equal(text.includes("s3://other"), false);
});
