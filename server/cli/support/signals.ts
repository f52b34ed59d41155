/**
 * Signal listeners of long-running commands.
 *
 * @module
 */
import { isHangUpIgnored } from "./hang_up.ts";

const sameSignalMsMax = 1_000;

/** Listens for signals until the result is disposed. Under `nohup`, SIGHUP stays ignored, even if it is listed. */
export function onSignals(signals: readonly Deno.Signal[], listener: () => void): Disposable {
  const listeners = new Map(signals.map((signal) => [signal, listener]));
  if (isHangUpIgnored()) listeners.set("SIGHUP", () => {});
  for (const [signal, listen] of listeners) Deno.addSignalListener(signal, listen);
  return {
    [Symbol.dispose](): void {
      for (const [signal, listen] of listeners) Deno.removeSignalListener(signal, listen);
    },
  };
}

/** `runServer` sets the flag when its own listeners take over from those of `listenWhileLoading`. */
export const nodeSignals = { areHandled: false };

/** Covers a node's start, when SIGHUP would kill it, and the first process of a container would miss SIGTERM. */
export function listenWhileLoading(): void {
  const hadTerminal = Deno.stdin.isTerminal();
  for (const signal of ["SIGHUP", "SIGTERM", "SIGINT"] as const) {
    Deno.addSignalListener(signal, () => {
      // The node has yet to read its credentials, so a reload has nothing to do.
      const isReload = signal === "SIGHUP" && hadTerminal === Deno.stdin.isTerminal();
      if (!isReload && !nodeSignals.areHandled) Deno.exit(0);
    });
  }
}

/**
 * Tells a user who does not want to wait from one Ctrl-C that comes twice: the terminal sends it to all its
 * processes, and `deno task` passes it on.
 */
export class StopPatience {
  #firstMs: number | undefined;

  /** Takes a signal to stop. @returns `false` if the process should end at once. */
  lasts(nowMs: number): boolean {
    this.#firstMs ??= nowMs;
    return nowMs - this.#firstMs <= sameSignalMsMax;
  }
}
