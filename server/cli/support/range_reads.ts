/**
 * Counts and other reads of a key range that may outlast the default time limit of a request.
 *
 * @module
 */
import { timeoutMsMax } from "../../formats/limits.ts";
import { CliError } from "./cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { queryOf } from "./key_argument.ts";
import { Progress } from "./progress.ts";
import type { ServerCalls } from "./server_calls.ts";
import type { Count } from "./responses.ts";
import type { WithQuery } from "./api_paths.ts";

/** The query parameters that select a range and its version. */
export interface CountedRange {
  readonly prefix?: Uint8Array;
  readonly start?: Uint8Array;
  readonly end?: Uint8Array;
  readonly at?: string;
}

export type KeyCount = Pick<Count, "count" | "versionstamp">;

/**
 * Reads a range, and retries with the longest time limit if that times out. The first attempt has the
 * default limit, so that a cluster without a leader is reported promptly.
 */
export async function readRange<Body = Record<string, unknown>>(
  io: CliIo,
  client: ServerCalls,
  path: WithQuery<"/v1/kv">,
): Promise<NoInfer<Body>> {
  try {
    return await client.json<Body>(path);
  } catch (error) {
    if (!(error instanceof CliError) || error.code !== "deadline_exceeded") throw error;
    const limit = `${timeoutMsMax / 60_000}m`;
    io.writeError(`the read timed out, retrying with a limit of ${limit}\n`);
    using _elapsed = new Progress(io, { unit: "keys", isDeferred: true });
    return await client.json<Body>(path, { headers: { "ankylo-timeout": limit } });
  }
}

/** Counts in one short request. Returns undefined if the server needs more time. */
export async function countBriefly(
  client: ServerCalls,
  range: CountedRange,
): Promise<KeyCount | undefined> {
  const answer = await client.json<Count | { readonly count?: undefined }>(
    `/v1/kv${queryOf({ ...range, count_only: "true" })}`,
    {
      headers: { "ankylo-timeout": "900ms" },
      accepted: [429, 503, 504],
    },
  );
  return answer.count === undefined ? undefined : answer;
}

/** Counts any number of keys at one version. A long count shows its progress on stderr. */
export async function countRange(
  io: CliIo,
  client: ServerCalls,
  range: CountedRange,
): Promise<KeyCount> {
  const brief = await countBriefly(client, range);
  if (brief !== undefined) return brief;
  using progress = new Progress(io, { unit: "keys counted", total: undefined });
  let cursor: string | undefined;
  let count = 0;
  for (;;) {
    const shape = { keys_only: "true", count_only: "true", paged: "true" };
    const query: ReturnType<typeof queryOf> = queryOf({ ...range, ...shape, cursor });
    const page = await readRange(io, client, `/v1/kv${query}`);
    count += Number(page.count);
    progress.update(count);
    if (page.cursor === null) return { count, versionstamp: String(page.versionstamp) };
    cursor = String(page.cursor);
    client.retryOverload(io);
  }
}
