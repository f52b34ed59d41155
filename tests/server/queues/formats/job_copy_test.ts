import { deepEqual, equal } from "node:assert/strict";
import {
  isSameJob,
  type ItemKey,
  type JobCopy,
  jobCopyOf,
  parseItemKey,
  renamedCompanion,
} from "../../../../server/queues/formats/job_copy.ts";
import { markerKey, recordKey } from "../../../../server/queues/formats/job_keys.ts";
import { itemName } from "../../../../server/queues/formats/queue_item.ts";

const name = (due: number, tryCount = 0): string => itemName({ due, serial: "0000abcd", tryCount });

function copy(id: string, { jobId = "", payload = "1" } = {}): JobCopy {
  const contentType = `text/plain${jobId && `;ankylo-job=${jobId}`}`;
  const bytes = new TextEncoder().encode(payload);
  return jobCopyOf(parseItemKey(`q/${id}`) as ItemKey, { bytes, contentType });
}

Deno.test("isSameJob() follows a stored ID through moves and patches", () => {
  const moved = copy(`dead/${name(9)}`, { jobId: name(1), payload: "patched" });
  equal(moved.queue, "q/");
  equal(isSameJob(copy(name(1)), moved), true);
  equal(isSameJob(copy(name(5, 1), { jobId: name(1) }), moved), true);
});

Deno.test("isSameJob() recognizes a job that an older release moved by its payload", () => {
  const options = { isOneSource: true };
  equal(isSameJob(copy(name(1)), copy(name(5, 1)), options), true);
  equal(isSameJob(copy(name(1)), copy(name(9, 2), { jobId: name(5, 1) }), options), true);
  equal(isSameJob(copy(name(1)), copy(name(5, 1), { payload: "2" })), false);
});

Deno.test("isSameJob() tells jobs apart that drew the same serial", () => {
  const running = copy(name(5, 1), { jobId: name(1) });
  equal(isSameJob(running, copy(name(6, 1), { jobId: name(2) })), false);
  equal(isSameJob(copy(name(1)), copy(name(2), { jobId: "given" })), false);
  equal(isSameJob(copy(name(1)), copy(name(2)), { isOneSource: true }), false);
});

Deno.test("renamedCompanion() gives a hash tag the new name of its queue", () => {
  const keysOf = (prefix: string): string[] => [
    recordKey(prefix, name(1)),
    recordKey(prefix, "given/id"),
    recordKey(`${prefix}dead/`, name(1), "0000abcd"),
    markerKey(prefix, name(5, 1)),
  ];
  deepEqual(keysOf("q/").map((key) => renamedCompanion(`new/${key}`)), keysOf("new/q/"));
});
