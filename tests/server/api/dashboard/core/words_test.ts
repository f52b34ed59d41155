import { deepEqual, equal } from "node:assert/strict";
import {
  ago,
  bytes,
  count,
  duration,
  gather,
  leaderChanges,
  list,
  percent,
  sentence,
  shellWord,
  tellJob,
  tone,
  visible,
} from "../../../../../server/api/dashboard/core/words.js";

/** Returns a text with plain spaces: a number and its unit never part. */
const plain = (text: string) => text.replaceAll("\u00a0", " ");

Deno.test("numbers, sizes and times read as a person says them, and unknown is never 0", () => {
  deepEqual([0, 950, 14_210, 1_234_567].map(count).map(plain), ["0", "950", "14,210", "1.2 M"]);
  deepEqual([0, 1_023, 1_536, 41_001_683_165].map(bytes).map(plain), [
    "0 B",
    "1023 B",
    "1.5 KiB",
    "38.2 GiB",
  ]);
  deepEqual([0, 1.234, 350, 4_200, 400_000, 5e9].map(duration).map(plain), [
    "0 ms",
    "1.2 ms",
    "0.35 s",
    "4.2 s",
    "7 min",
    "58 days",
  ]);
  equal(plain(percent(0.345)), "35 %");
  for (const say of [count, bytes, duration, percent, ago]) {
    deepEqual([null, undefined].map((value) => say(value)), ["–", "–"]);
  }
  equal(ago("2026-01-01T00:00:00Z", Date.parse("2026-01-01T00:00:01Z")), "just now");
});

Deno.test("list() names a few, and counts the others", () => {
  const names = ["a", "b", "c", "d", "e"];
  deepEqual([1, 2, 3, 5].map((most) => list(names.slice(0, most))), [
    "a",
    "a and b",
    "a, b and c",
    "a, b, c and 2 more",
  ]);
});

function election(
  second: number,
  node: string,
  { groupName = "data", kind = "election", term = 2 } = {},
) {
  const time = new Date(Date.UTC(2026, 0, 1, 0, 0, second)).toISOString();
  return { kind, node, groupName, time, term, reason: "election time-out" };
}

Deno.test("gather() makes one sentence of a node that takes over many shards", () => {
  const events = [
    election(0, "node1", { groupName: "shard 10" }),
    election(1, "node2", { groupName: "shard 3" }),
    election(2, "node1", { groupName: "shard 2" }),
    election(2, "node1", { groupName: "meta" }),
    election(30, "node1", { groupName: "shard 5" }),
  ];
  deepEqual(gather(events).map(sentence), [
    "node1 was elected leader of the cluster and shards 2 and 10",
    "node2 was elected leader of shard 3",
    "node1 was elected leader of shard 5",
  ]);
  equal(sentence(gather([election(0, "node1")])[0]), "node1 was elected leader of the shard");
});

Deno.test("sentence() shows events without one of their own as the node tells them", () => {
  const event = { kind: "archive_late", node: "", term: 0, reason: "the store is away" };
  equal(sentence(event), "Archive late: the store is away");
  equal(tone(event), "warning");
});

Deno.test("leaderChanges() has one mark for elections side by side, and none for the first ones", () => {
  const events = [
    election(0, "node1", { term: 1 }),
    election(20, "node2"),
    election(21, "node3"),
    election(25, "node3", { kind: "transfer" }),
    election(50, "node1"),
  ];
  deepEqual(leaderChanges(events), [events[1], events[4]].map(({ time }) => Date.parse(time)));
});

Deno.test("tellJob() takes the time that is left from the pace so far", () => {
  const startedAt = "2026-12-17T14:00:00Z";
  const job = { kind: "backup", parameters: { type: "drill" }, state: "running", startedAt };
  const tell = (given: object) => {
    const ended = { finishedAt: startedAt, progress: null, reason: null, waiting: null };
    const { title, part, detail } = tellJob(
      { ...job, ...ended, ...given },
      Date.parse(startedAt) + 20_000,
    );
    return [title, part, detail.replaceAll("\u00a0", " ")];
  };
  const progress = { doneBytes: 1, totalBytes: 4 };
  deepEqual(tell({ progress }), ["Test restore", 0.25, "25 %, about 60 s left"]);
  deepEqual(tell({ progress: { doneBytes: 4, totalBytes: 4 } }).slice(1), [1, "finishing"]);
  deepEqual(tell({ progress: { doneBytes: 0, totalBytes: 0 } }).slice(1), [
    null,
    "running for 20 s",
  ]);
  deepEqual(tell({ state: "failed", reason: "No room" }).slice(1), [
    null,
    "failed 20 s ago: No room",
  ]);
});

Deno.test("shellWord() quotes an address in which a shell would see more", () => {
  deepEqual(["file:///backup", "s3://b?a=1&c='"].map(shellWord), [
    "file:///backup",
    "'s3://b?a=1&c='\\'''",
  ]);
});

Deno.test("visible() shows the control characters of a key of Deno KV", () => {
  equal(visible("\x02üser\0"), "\\u{2}üser\\u{0}");
});

Deno.test("visible() shows characters that are invisible or reverse text, and keeps those of scripts", () => {
  equal(visible("a\u200b \u202eevil"), "a\\u{200b} \\u{202e}evil");
  for (const text of ["👩\u200d💻", "می\u200cخواهم", "שלום\u200f"]) equal(visible(text), text);
});
