/**
 * The part of a request that access control uses. `Exchange` implements it in a higher layer.
 *
 * @module
 */
import type { WorkerContext } from "../context/context.ts";
import type { RequestUsage } from "../../telemetry/request_usage.ts";
import type { RequestTrace } from "../../telemetry/tracing.ts";
import type { Touched } from "./audit_notes.ts";
import type { Caller } from "./caller.ts";
import type { CallerQuotas } from "./quota_limits.ts";

/** An authenticated request. */
export interface RequestView {
  readonly context: WorkerContext;
  readonly caller: Caller;
  readonly quotas: CallerQuotas;
  readonly usage: RequestUsage;
  readonly trace?: RequestTrace;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** `isCut` marks a response that was filtered by the caller's permissions. */
  readonly response: { isCut: boolean };
  /** What the request accessed, for the audit log. */
  touched: Touched | undefined;
  /** @throws {RequestError} `cancelled` if it is a read that an operator has cancelled. */
  checkInterrupted(): void;
  header(name: string): string | null;
  /** Records the keys on which a check or a condition has failed. */
  failedChecks(keys: readonly string[]): void;
}
