import { deepEqual } from "node:assert/strict";
import { ProtectionLog } from "../../../../server/api/archive_tasks/protection_log.ts";
import type { ArchiveStatus } from "../../../../server/node/mod.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { archiveState, archiveStatus } from "./archived_node.ts";

Deno.test("ProtectionLog says once that nothing is protected yet, how long it takes, and then that all is", () => {
  const clock = new ManualClock();
  const lines: string[] = [];
  let status: ArchiveStatus | undefined;
  const log = new ProtectionLog({
    archives: { states: () => [archiveState()], status: () => status },
    clock,
    logger: { log: (_level, event, fields) => void lines.push(`${event} ${fields?.leftSeconds}`) },
    isEncrypted: true,
  });
  const after = (given: Partial<ArchiveStatus>, ms = 1_000) => {
    status = archiveStatus(given);
    clock.advance(ms);
    return lines.splice(0);
  };
  deepEqual(after({ phase: "comparing", isProtected: false }), []);
  deepEqual(after({ isProtected: false }), [
    "archive_key undefined",
    "not_protected_yet undefined",
  ]);
  const job = {
    kind: "full",
    doneBytes: 10,
    totalBytes: 40,
    startedAtMs: clock.wallMicros() / 1_000 - 9_000,
  };
  deepEqual(after({ isProtected: false, job }), ["first_backup 30"]);
  deepEqual(after({ isProtected: false, job }), []);
  deepEqual(after({}), ["protected undefined"]);
  deepEqual(after({}), []);
  log.stop();
});
