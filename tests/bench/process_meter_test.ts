import { equal, ok } from "node:assert/strict";
import { cpuSeconds, parseCpuSeconds, residentMebibytes } from "./process_meter.ts";

Deno.test("parseCpuSeconds() is not misled by a name with spaces", () => {
  const rest = "S 1 1 1 0 -1 4194560 1 0 0 0 250 50 0 0 20 0 1 0 100";
  equal(parseCpuSeconds(`7 (a) name) ${rest}`), 3);
});

Deno.test("parseCpuSeconds() adds the children", () => {
  equal(parseCpuSeconds("7 (a) S 1 1 1 0 -1 4194560 1 0 0 0 250 50 75 25 20 0 1 0 100"), 4);
});

Deno.test("residentMebibytes() and cpuSeconds() see this process", {
  ignore: Deno.build.os !== "linux",
}, () => {
  ok(residentMebibytes(Deno.pid) > 10);
  ok(cpuSeconds(Deno.pid) >= 0);
});
