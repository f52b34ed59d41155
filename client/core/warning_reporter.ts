/**
 * Delivers the warnings of one client to its `onWarning` callback or to the console.
 *
 * @module
 */
import type { Warning } from "../types.ts";
import { warn } from "./warnings.ts";

/** The console shows this many different messages for a code, because messages may name keys. */
const printedCountMax = 20;

/** The warnings of one client. */
export class WarningReporter {
  readonly #onWarning: ((warning: Warning) => void) | undefined;
  readonly #isOncePerCode: boolean;
  /** The messages that were printed, by code. */
  readonly #printed = new Map<string, Set<string>>();
  readonly #codes = new Set<string>();
  readonly #causes = new WeakMap<object, Set<string>>();

  /** @param isOncePerCode Reports only the first response with each code, for tools that send many requests. */
  constructor(onWarning: ((warning: Warning) => void) | undefined, isOncePerCode: boolean) {
    this.#onWarning = onWarning;
    this.#isOncePerCode = isOncePerCode;
  }

  /** Reports the warnings of one response or call. */
  report(...warnings: readonly Warning[]): void {
    for (const warning of warnings.filter(({ code }) => !this.#codes.has(code))) {
      if (this.#isOncePerCode) this.#codes.add(warning.code);
      // An error in the callback must not cause a retry.
      queueMicrotask(() => this.#onWarning ? this.#onWarning(warning) : this.#print(warning));
    }
  }

  /** Reports a warning unless the same subject has had one for the same cause. */
  reportOnce(subject: object, cause: string, warning: Warning): void {
    const causes = this.#causes.get(subject) ?? new Set();
    if (causes.has(cause)) return;
    this.#causes.set(subject, causes.add(cause));
    this.report(warning);
  }

  #print({ code, message }: Warning): void {
    const messages = this.#printed.get(code) ?? new Set();
    if (messages.has(message) || messages.size === printedCountMax) return;
    this.#printed.set(code, messages.add(message));
    const last = messages.size === printedCountMax
      ? " (further warnings with this code are not printed; onWarning receives all)"
      : "";
    warn(`${code ? `${code}: ` : ""}${message}${last}`);
  }
}
