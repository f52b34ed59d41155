/**
 * Looks at the file of access tokens from time to time, so that a change needs no signal.
 *
 * @module
 */
import { type Clock, type JobState, type Logger, PeriodicTask } from "../../storage/env/mod.ts";
import type { ServerConfig } from "./config.ts";
import { type AccessToken, renewTokens } from "./credentials.ts";

const lookMs = 5_000;

/** Dependencies of {@linkcode followTokenFile}. */
export interface TokenFileParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly closing: AbortSignal;
  inUse(): readonly AccessToken[];
  /** Gets all given tokens after each look at a sound file. */
  onRead(tokens: readonly AccessToken[]): void;
}

/** Reads the file until the server stops. One that cannot be used changes nothing, and is logged once. */
export function followTokenFile(config: ServerConfig, parts: TokenFileParts): () => JobState {
  const { clock, logger, closing, onRead } = parts;
  const path = config.text("accessTokenFile");
  if (path === undefined || closing.aborted) return () => ({});
  let toldReason: string | undefined;
  const look = () => {
    let tokens: readonly AccessToken[];
    try {
      // A pipe has been read to its end, and might never answer again.
      if (!Deno.statSync(path).isFile) return;
      tokens = renewTokens(config, parts.inUse());
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      if (reason !== toldReason) logger.log("warn", "token_file_broken", { reason });
      toldReason = reason;
      return;
    }
    toldReason = undefined;
    onRead(tokens);
  };
  const task = new PeriodicTask({
    clock,
    periodMs: lookMs,
    run: look,
    signal: closing,
    continuesAfterError: true,
  });
  task.start();
  return () => ({ failure: toldReason });
}
