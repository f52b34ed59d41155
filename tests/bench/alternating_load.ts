/**
 * Compares requests that differ only in their headers, within one run of wrk.
 *
 * The connections switch to the next request every 40 ms. A shared machine changes its speed by far more than a few
 * percent between runs of a second, but hardly between such slices.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { nativeEntry, type NativeLoad, outputOf } from "./native_load.ts";

const sliceMs = 40;
const warmUpSeconds = 2;

/** Returns the requests per second in each slice, for each set of headers. It needs Linux. */
export async function loadAlternately(
  { port, operation, clientCount, seconds, directory }: NativeLoad,
  headerSets: readonly Readonly<Record<string, string>>[],
): Promise<number[][]> {
  const [method, body] = operation === "puts" ? ["PUT", `"${nativeEntry.value}"`] : ["GET", "nil"];
  const requests = headerSets.map((headers) => {
    const fields = Object.entries(headers).map(([name, value]) => `["${name}"] = "${value}"`);
    return `wrk.format("${method}", nil, {${fields.join(", ")}}, ${body})`;
  });
  const script = `${directory}/alternating.lua`;
  Deno.writeTextFileSync(
    script,
    `local ffi = require "ffi"
    ffi.cdef "typedef struct { long seconds, nanos; } timespec; int clock_gettime(int, timespec *);"
    local now, requests, first, thread = ffi.new "timespec"
    counts = {}
    function setup(started) thread = started end
    function init() requests = {${requests.join(", ")}} end
    function request()
      ffi.C.clock_gettime(1, now)
      local ms = tonumber(now.seconds) * 1e3 + tonumber(now.nanos) / 1e6
      first = first or ms
      local slice = math.floor((ms - first) / ${sliceMs})
      counts[slice + 1] = (counts[slice + 1] or 0) + 1
      return requests[slice % #requests + 1]
    end
    function done()
      local counts = thread:get "counts"
      for slice = 1, table.maxn(counts) - 1 do print("slice " .. (counts[slice] or 0)) end
    end`,
  );
  const text = await outputOf("wrk", [
    ...["-t1", `-c${clientCount}`, `-d${warmUpSeconds + seconds}s`, "--timeout=30s", "-s", script],
    `https://127.0.0.1:${port}/v1/kv/${nativeEntry.key}`,
  ]);
  ok(!/Non-2xx|Socket errors/.test(text), text);
  const rates = Array.from(text.matchAll(/^slice (\d+)$/gm), ([, n]) => +n * 1_000 / sliceMs);
  const warmUpCount = Math.ceil(warmUpSeconds * 1_000 / sliceMs / headerSets.length);
  return headerSets.map((_, kind) =>
    rates.filter((_, slice) => slice % headerSets.length === kind).slice(warmUpCount)
  );
}
