/**
 * A model of one write that is retried across clusters (`client/connection/retry_scope.ts`), explored exhaustively.
 *
 * There is a primary, its standby and an unrelated cluster. Each attempt reaches any of them, at any later time, and
 * its response may be lost. The standby is promoted by a switchover or a failover, from an archive that may lack the
 * idempotency records.
 *
 * Properties:
 * - The write is executed at most once, counting all clusters.
 * - The successor of a switchover that has all records never refuses a write of its predecessor's scope.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";

const executedTwice = "the write is executed twice";

/** Deliberate faults, each with the violation that it must cause. */
export const mistakes = {
  /** A switchover keeps the scope although records are missing. */
  ignores_coverage: executedTwice,
  /** A failover keeps the scope. */
  failover_keeps_scope: executedTwice,
  /** A client that knows no scope has its write executed. */
  no_discovery: executedTwice,
  /** A client adopts another scope although an attempt is in doubt. */
  adopts_in_doubt: executedTwice,
  /** A client in doubt follows a failover that preceded all its attempts, as if the old primary had to be down. */
  trusts_earlier_failover: executedTwice,
  /** Every promotion begins a new scope. */
  switchover_changes_scope: "a switchover fails a call",
} as const;

export type Mistake = keyof typeof mistakes;

interface Cluster {
  scope: string;
  isWritable: boolean;
  hasRecord: boolean;
}

interface State {
  clusters: [primary: Cluster, standby: Cluster, unrelated: Cluster];
  isSeamless: boolean;
  executedCount: number;
  client: { scope: string; isInDoubt: boolean; attemptsLeft: number };
  /** The scopes of attempts that the client has abandoned, and that may still arrive. */
  delayed: string[];
}

type Outcome = "result" | "read_only" | "other_scope";

/** Returns the model, perhaps with a mistake. */
export function retries(mistake?: Mistake): Model<State> {
  const cluster = (scope: string): Cluster => ({
    scope,
    isWritable: scope !== "b",
    hasRecord: false,
  });
  return {
    initial: {
      clusters: [cluster("a"), cluster("b"), cluster("c")],
      isSeamless: false,
      executedCount: 0,
      client: { scope: "", isInDoubt: false, attemptsLeft: 4 },
      delayed: [],
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => stepsOf(state, mistake),
    isFinished: ({ client }) => client.attemptsLeft === 0,
    judge: () => undefined,
  };
}

function stepsOf(state: State, mistake: Mistake | undefined): Step<State>[] {
  const steps: Step<State>[] = [];
  const add = (label: string, change: (next: State) => string | void): void => {
    const next = structuredClone(state);
    const violation = change(next) ?? (next.executedCount > 1 ? executedTwice : undefined);
    steps.push({ label, state: next, violation });
  };
  const serve = (next: State, at: number, scope: string): Outcome => {
    const cluster = next.clusters[at];
    if (cluster.hasRecord && scope !== "") return "result";
    if (!cluster.isWritable) return "read_only";
    if (scope !== cluster.scope && !(scope === "" && mistake === "no_discovery")) {
      return "other_scope";
    }
    if (!cluster.hasRecord) next.executedCount++;
    cluster.hasRecord = true;
    return "result";
  };
  for (const isPlanned of state.clusters[1].isWritable ? [] : [true, false]) {
    for (const hasRecords of [true, false]) {
      add(`promotion (planned: ${isPlanned}, records: ${hasRecords})`, (next) => {
        const [primary, standby] = next.clusters;
        primary.isWritable = !isPlanned;
        standby.isWritable = true;
        standby.hasRecord = hasRecords && primary.hasRecord;
        next.isSeamless = isPlanned && hasRecords;
        const keepsScope = (isPlanned || mistake === "failover_keeps_scope") &&
          (hasRecords || mistake === "ignores_coverage") && mistake !== "switchover_changes_scope";
        if (keepsScope) standby.scope = primary.scope;
      });
    }
  }
  for (const at of state.clusters.keys()) {
    for (const index of state.delayed.keys()) {
      add(`an abandoned attempt reaches cluster ${at}`, (next) => {
        serve(next, at, next.delayed.splice(index, 1)[0]);
      });
    }
    if (state.client.attemptsLeft === 0) continue;
    add(`cluster ${at} responds to an attempt`, (next) => {
      const { client } = next;
      const outcome = serve(next, at, client.scope);
      client.attemptsLeft = outcome === "result" ? 0 : client.attemptsLeft - 1;
      if (outcome !== "other_scope") return undefined;
      if (next.isSeamless && at === 1 && client.scope === "a") {
        return mistakes.switchover_changes_scope;
      }
      if (!client.isInDoubt || mistake === "adopts_in_doubt") {
        client.scope = next.clusters[at].scope;
      }
      return undefined;
    });
  }
  if (state.client.attemptsLeft > 0) {
    add("an attempt gets no response", ({ client, delayed }) => {
      client.attemptsLeft--;
      const isTrusted = mistake === "trusts_earlier_failover" && state.clusters[1].isWritable;
      client.isInDoubt ||= client.scope !== "" && !isTrusted;
      delayed.push(client.scope);
    });
  }
  return steps;
}
