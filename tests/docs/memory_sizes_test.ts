import { ok } from "node:assert/strict";
import { type MemoryPlan, memoryPlan, poolNames } from "../../server/config/memory_plan.ts";

const mebibyte = 1_048_576;
const page = new URL("../../docs/reference/operational-limits.md", import.meta.url);
const limits = [256, 512, 1_024, 2_048];

/** Returns the sizes in bytes, each with a text that identifies its row. */
function sizesOf({ parts, poolBytesMax, resident }: MemoryPlan): [string, number][] {
  // The defaults of settings limit these three pools further.
  const capped = ["uploads", "responses", "queries"];
  return [
    ["Runtime", parts.runtime],
    ["Storage", parts.storage],
    ["Queues of watches", parts.watchQueues],
    ["Requests from other nodes", parts.forwarded],
    ["Headroom", parts.headroom],
    ["All pools", parts.pools],
    ...poolNames.map((name): [string, number] => [
      `\`${name}\``,
      Math.min(poolBytesMax[name], parts.pools, capped.includes(name) ? 256 * mebibyte : Infinity),
    ]),
    ["freed memory is returned", resident.reclaim],
    ["throttling", resident.throttle],
    ["blocking collections", resident.block],
    ["stops borrowing", resident.open],
    ["idle connections end", resident.displace],
    ["no request starts", resident.stop],
  ];
}

Deno.test("the table of memory sizes agrees with the memory plan", () => {
  const section = Deno.readTextFileSync(page).split("### Memory sizes")[1].split("\n#")[0];
  const rows = section.split("\n").filter((line) => line.startsWith("|"))
    .map((line) => line.split("|").slice(1, -1));
  for (const [column, limit] of limits.entries()) {
    for (const [item, sizeBytes] of sizesOf(memoryPlan(limit * mebibyte))) {
      const cell = rows.find(([name]) => name.includes(item))?.[2 + column];
      const size = sizeBytes / mebibyte;
      const difference = Math.abs(Number(cell?.replace(",", "")) - size);
      ok(difference < (size < 10 ? 0.1 : 1), `${item} at ${limit} MiB is ${size}, not ${cell}`);
    }
  }
});
