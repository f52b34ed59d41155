import { equal, rejects } from "node:assert/strict";
import { abortableStore } from "../../../server/backup/abortable_store.ts";
import { TestStore } from "./archive_fixture.ts";

Deno.test("abortableStore() gives up a call that has no answer once its signal is aborted", async () => {
  const inner = new TestStore();
  const end = new AbortController();
  const store = abortableStore(inner, end.signal);
  await store.put("a/b", new Uint8Array(3));
  equal((await store.get("a/b"))?.length, 3);
  equal((await store.list("a/")).length, 1);
  inner.isStalled = true;
  const reason = new Error("The node stops");
  const calls = [store.put("a/c", new Uint8Array(3)), store.get("a/b"), store.delete("a/b")];
  end.abort(reason);
  for (const call of calls) await rejects(call, reason);
  await rejects(store.list(""), reason);
});
