/**
 * Reads a streamed list, and resumes it if its node fails, or has closed it because the consumer was slow.
 *
 * A stream has no cursor, and may be sorted by any field. So the list is requested again at the same
 * version, and the lines that were already delivered are skipped.
 *
 * @module
 */
import { SilenceError } from "../../../client/transport.ts";
import { CliError, oneLine } from "./cli_error.ts";
import { readLines } from "./read_lines.ts";
import type { WithQuery } from "./api_paths.ts";

/** The nodes that can serve a list. */
export interface ListSource {
  readonly urlCount: number;
  open(path: WithQuery<"/v1/kv">): Promise<Response>;
  /** Makes the next `open` begin with another node. */
  failOver(stream: Response): void;
}

/**
 * Yields the entries of a list, each once and all of one version.
 *
 * @throws {CliError} if the stream breaks off. The entries before are right, but incomplete.
 */
export async function* listLines(
  source: ListSource,
  path: WithQuery<"/v1/kv">,
): AsyncGenerator<string> {
  let response = await source.open(path);
  const version = response.headers.get("ankylo-session");
  let deliveredCount = 0;
  let lastLine: string | undefined;
  /** Streams that have broken since the last new line. */
  let cutCount = 0;
  while (response.body !== null) {
    let count = 0;
    const skippedCount = deliveredCount;
    try {
      for await (const line of readLines(response.body)) {
        refuseProblem(line);
        if (++count === deliveredCount && line !== lastLine) throw differentList();
        if (count <= deliveredCount) continue;
        deliveredCount = count;
        lastLine = line;
        cutCount = 0;
        yield line;
      }
      if (count < deliveredCount) throw differentList();
      return;
    } catch (error) {
      const cut = error instanceof CliError ? error : interrupted(error);
      const isOfNode = cut !== error || cut.code === "stopping" || cut.code === "request_timeout";
      const canResume = version !== null || deliveredCount === 0;
      // A node or a proxy closes a stream that is not read, and then accepts a new one.
      const mayHaveIdled = deliveredCount > skippedCount && !(error instanceof SilenceError);
      const hasAttempt = ++cutCount < source.urlCount || mayHaveIdled;
      if (!isOfNode || !canResume || !hasAttempt) throw cut;
      source.failOver(response);
      response = await source.open(version === null ? path : atVersion(path, version))
        .catch((failure) => {
          const message = `${cut.message}; cannot resume it: ${failure.message}`;
          throw new CliError(cut.code, message, { cause: failure });
        });
    }
  }
}

/** Returns the path of the same list at a fixed version. Keys in the query are bytes, so it is not decoded. */
function atVersion(path: WithQuery<"/v1/kv">, version: string): WithQuery<"/v1/kv"> {
  const [, query = ""] = path.split("?");
  const kept = query.split("&").filter((part) =>
    !/^((at|consistency|max_staleness)=|$)/.test(part)
  );
  return `/v1/kv?${[...kept, `at=${version}`].join("&")}`;
}

function interrupted(cause: unknown): CliError {
  const found = oneLine(cause instanceof Error ? cause.message : String(cause));
  return new CliError("stream_cut", `The response stream was interrupted: ${found}`);
}

function differentList(): CliError {
  return interrupted("another node returned different entries");
}

/** Throws for a line with a problem: so the server ends a stream that it cannot finish. */
function refuseProblem(line: string): void {
  if (!line.startsWith('{"type":')) return;
  const { code, detail } = JSON.parse(line) as { code?: unknown; detail?: unknown };
  throw new CliError(String(code), `The response stream failed: ${oneLine(String(detail))}`);
}
