import { equal } from "node:assert/strict";
import { isLockEntry, isLockLine } from "../../../../server/cli/support/lock_entry.ts";

Deno.test("a lock is recognized by its TTL, its type and its text", () => {
  const cases = [
    { value: "held", isLock: true },
    { value: "held by ada@web1 (pid 7)", isLock: true },
    { value: "held by zoë", isLock: true },
    { value: "held", hasTtl: false, isLock: false },
    { value: "held", contentType: "application/json", isLock: false },
    { value: "held back", isLock: false },
    { value: "waiting: ada", isLock: false },
  ];
  for (const { value, hasTtl = true, contentType = "text/plain", isLock } of cases) {
    const valueBase64 = new TextEncoder().encode(value).toBase64();
    const entry = { valueBase64, contentType, expiresAt: hasTtl ? 1 : undefined };
    equal(isLockEntry(entry), isLock, value);
    const expiresAt = hasTtl ? "2026-11-23T08:00:00Z" : null;
    equal(isLockLine(JSON.stringify({ key: "a", value, contentType, expiresAt })), isLock, value);
  }
});

Deno.test("a document with a field that reads like a lock is not one", () => {
  const entry = { key: "a", contentType: "application/json", expiresAt: "2026-11-23T08:00:00Z" };
  equal(isLockLine(JSON.stringify({ ...entry, value: { value: "held" } })), false);
});
