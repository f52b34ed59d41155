/**
 * `ankylo link wait`: repeats one barrier in short requests, so that it can print the progress, and outlasts the loss
 * of a node.
 *
 * @module
 */
import { SystemClock } from "../../../storage/env/definitions.ts";
import { parseDurationMs } from "../../formats/durations.ts";
import type { CliIo } from "../cli_io.ts";
import { segment } from "../support/api_paths.ts";
import { backoffMs } from "../support/backoff.ts";
import { CliError } from "../support/cli_error.ts";
import { printJson, visible } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { clientOf, type ServerVerbOptions } from "../support/verb_options.ts";

/** The fields of a problem that the command uses. */
interface Pending {
  readonly status?: number;
  readonly upTo?: string;
  readonly waitingKeys?: number;
}

/** Each request needs an exchange with the peer, so later ones allow for a slow network. */
const requestMs = { first: 1_000, max: 8_000 };
const temporaryStatuses: readonly unknown[] = [429, 502, 503, 504];

/** Runs the command. @throws {CliError} `link_behind` once `--timeout` has passed. */
export async function runWait(
  io: CliIo,
  name: string,
  options: ServerVerbOptions & { readonly timeout?: string },
): Promise<void> {
  const client = clientOf(io, options);
  const clock = new SystemClock();
  const endMs = clock.monotonicMs() + (parseDurationMs(options.timeout ?? "") ?? Infinity);
  using progress = new Progress(io, { unit: "keys", isDeferred: true });
  let upTo: string | undefined;
  let keyCountMax = 0;
  for (let count = 0, failureCount = 0;; count++) {
    const leftMs = Math.max(requestMs.first, Math.ceil(endMs - clock.monotonicMs()));
    const timeoutMs = Math.min(requestMs.first * 2 ** count, requestMs.max, leftMs);
    try {
      const answer = await client.json(`/v1/admin/links/${segment(name)}/wait`, {
        method: "POST",
        headers: { "ankylo-timeout": `${timeoutMs}ms` },
        json: { upTo },
        isReadOnly: true,
      });
      progress.stop();
      if (options.output === "json") return await printJson(io, answer);
      return await io.write(`${visible(name)} has every write from before this command\n`);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      const pending: Pending = Object(error.cause);
      // A server that has never responded is probably at another URL.
      const isLost = error.code === "unreachable" && count > 0;
      if (!isLost && !temporaryStatuses.includes(pending.status)) throw error;
      if (clock.monotonicMs() >= endMs) {
        throw new CliError("link_behind", `Gave up after ${options.timeout}: ${error.message}`);
      }
      upTo ??= pending.upTo;
      progress.setWaiting(error.message);
      if (pending.waitingKeys === undefined) await clock.sleep(backoffMs(++failureCount));
      else {
        failureCount = 0;
        keyCountMax = Math.max(keyCountMax, pending.waitingKeys);
        progress.update(keyCountMax - pending.waitingKeys, keyCountMax);
      }
    }
  }
}
