import { deepEqual, equal } from "node:assert/strict";
import { IdleHandles } from "../../../storage/env/idle_handles_deno.ts";

Deno.test("IdleHandles returns a handle of the same file, and closes the least recently used", () => {
  const closed: string[] = [];
  const handleOf = (name: string) => ({ close: () => void closed.push(name) }) as Deno.FsFile;
  const idle = new IdleHandles<string>(3);
  for (const name of ["a1", "b1", "a2", "c1"]) idle.add(name[0], handleOf(name));
  deepEqual([closed, idle.count, idle.take("b")], [["b1"], 3, undefined]);
  idle.take("c")?.close();
  equal(idle.take("c"), undefined);
  idle.close("a");
  deepEqual([closed, idle.count], [["b1", "c1", "a2", "a1"], 0]);
});
