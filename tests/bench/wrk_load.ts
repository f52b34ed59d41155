/**
 * Closed-loop load by wrk (Debian's `wrk`): each client sends its next request as soon as it has a
 * response, and ignores `Retry-After`.
 *
 * @module
 */

/** Result of a load. */
export interface WrkResult {
  /** Successful responses a second. */
  readonly goodput: number;
  readonly goodCount: number;
  /** Responses with status 429. */
  readonly shedCount: number;
  /** Other error responses, and broken connections. */
  readonly failedCount: number;
}

/** A load. */
export interface WrkLoad {
  readonly scheme?: "http" | "https";
  readonly port: number;
  /** Lua that defines the requests. It may call `text(size)` for random base64 digits. */
  readonly script: string;
  readonly clientCount: number;
  readonly seconds: number;
  /** A folder for the script. */
  readonly directory: string;
}

const prelude = `
math.randomseed(os.time())
function text(size)
  local digits = {}
  for at = 1, size do digits[at] = string.char(math.random(26) + 32 + 32 * math.random(2)) end
  return table.concat(digits)
end
json = { ["content-type"] = "application/json" }
good, shed, failed = 0, 0, 0
function setup(thread) worker = thread end
function response(status, _, body)
  -- A batch reports failures inside a response with status 200.
  if status == 200 and not (isBatch and body:find('"code"', 1, true)) then good = good + 1
  elseif status == 429 then shed = shed + 1
  else failed = failed + 1 end
end
function done(summary)
  local broken = summary.errors.read + summary.errors.write + summary.errors.timeout
  print("result", worker:get("good"), worker:get("shed"), worker:get("failed") + broken, summary.duration)
end
`;

/** Runs a load against a port on loopback. @throws if wrk fails. */
export async function runWrk(load: WrkLoad): Promise<WrkResult> {
  const { scheme = "http", port, script, clientCount, seconds, directory } = load;
  const path = `${directory}/load.lua`;
  Deno.writeTextFileSync(path, prelude + script);
  const args = ["-t1", `-c${clientCount}`, `-d${seconds}s`, "--timeout=30s", "-s", path];
  const { stdout } = await new Deno.Command("wrk", {
    args: [...args, `${scheme}://127.0.0.1:${port}`],
    stderr: "inherit",
  }).output();
  const line = /^result\t(.*)/m.exec(new TextDecoder().decode(stdout));
  if (line === null) throw new Error("Cannot measure: wrk printed no result");
  const [goodCount, shedCount, failedCount, micros] = line[1].split("\t").map(Number);
  return { goodput: goodCount * 1e6 / micros, goodCount, shedCount, failedCount };
}
