/**
 * Rules for operations of a simulated disk that fail.
 *
 * @module
 */
import { DiskError } from "../../../storage/env/mod.ts";
import type { DiskErrorCode } from "../../../storage/env/disk.ts";

/** Kinds of disk operations. `exists` and `sizeBytes` never fail and are not counted. */
export type OperationKind =
  | "open"
  | "create"
  | "read"
  | "write"
  | "sync"
  | "sync_directory"
  | "rename"
  | "link"
  | "remove"
  | "list"
  | "create_directory"
  | "lock";

/** One operation, as hooks and rules see it. */
export interface DiskOperation {
  /** Counts from 1. */
  readonly number: number;
  readonly kind: OperationKind;
  readonly path: string;
}

/** Kinds of faults: an operation fails, a write after a part of it, or a read has one wrong bit. */
export type FaultEffect = "fail" | "flip";

/** A rule: which operations go wrong, and how. */
export interface FaultRule {
  /** Kinds of operations (default any). */
  readonly kinds?: readonly OperationKind[];
  /** Paths (default any). */
  readonly path?: RegExp;
  /** Number of matching operations that succeed first. */
  readonly skipCount?: number;
  /** Number of matching operations that then fail (default one). */
  readonly times?: number;
  readonly effect?: FaultEffect;
  /** Code of the error (default `io`). */
  readonly code?: DiskErrorCode;
}

interface LiveRule {
  readonly rule: FaultRule;
  seenCount: number;
}

/** The rules in force on one disk. */
export class FaultPlan {
  #rules: LiveRule[] = [];
  readonly #hitCounts = new Map<string, number>();

  constructor(rules: readonly FaultRule[] = []) {
    for (const rule of rules) this.add(rule);
  }

  /** Number of faults, by `<kind> <effect> <code>`. */
  get hitCounts(): ReadonlyMap<string, number> {
    return this.#hitCounts;
  }

  add(rule: FaultRule): void {
    this.#rules.push({ rule, seenCount: 0 });
  }

  /** Takes every rule back. */
  clear(): void {
    this.#rules = [];
  }

  /** Counts an operation, and returns the rule that makes it go wrong, if one does. */
  meet(operation: DiskOperation): FaultRule | undefined {
    let met: FaultRule | undefined;
    for (const live of this.#rules) {
      if (!fits(live.rule, operation)) continue;
      const { skipCount = 0, times = 1 } = live.rule;
      const seen = live.seenCount++;
      if (seen >= skipCount && seen < skipCount + times) met ??= live.rule;
    }
    if (met !== undefined) {
      const name = `${operation.kind} ${met.effect ?? "fail"} ${met.code ?? "io"}`;
      this.#hitCounts.set(name, (this.#hitCounts.get(name) ?? 0) + 1);
    }
    return met;
  }
}

/** Returns the error that a rule makes of an operation. */
export function failure(operation: DiskOperation, rule: FaultRule): DiskError {
  const { kind, path, number } = operation;
  return new DiskError(rule.code ?? "io", `Cannot ${kind} ${path}: fault at operation ${number}`);
}

function fits(rule: FaultRule, operation: DiskOperation): boolean {
  if (rule.effect === "flip" && operation.kind !== "read") return false;
  return (rule.kinds === undefined || rule.kinds.includes(operation.kind)) &&
    (rule.path === undefined || rule.path.test(operation.path));
}
