import { deepEqual, match } from "node:assert/strict";
import {
  electionAnomalies,
  type ElectionEvent,
  type Observation,
  type Term,
} from "./election_history.ts";

const key = "lock/x";
const leads = (version: number, holder: string) => ({ version, type: "set", key, holder });
const waits = (version: number, holder: string) => ({ ...leads(version, holder), key: holder });
const expires = (version: number, of = key) => ({ version, type: "expire", key: of });
const observed = (...events: ElectionEvent[]): Observation => ({ initial: [], from: 0, events });
const events = [leads(1, "a"), waits(2, "b"), leads(3, "a"), expires(4), leads(5, "b")];

function anomalies(observations: Observation[], terms: Term[] = []): string {
  return electionAnomalies({ key, observations, terms }).join("\n");
}

Deno.test("observers of an election may cover different versions", () => {
  const late = { initial: [events[1], events[2]], from: 3, events: events.slice(3) };
  const observations = [observed(...events), observed(...events.slice(0, 2)), late];
  const terms = [{ holder: "b", version: 5, campaignedAfter: 1 }];
  deepEqual(electionAnomalies({ key, observations, terms }), []);
});

Deno.test("an observer that loses, repeats or reorders an event is reported", () => {
  match(anomalies([observed(...events), observed(...events.toSpliced(1, 1))]), /Only one/);
  const wrongStart = { initial: [events[0], events[1]], from: 3, events: [] };
  match(anomalies([observed(...events), wrongStart]), /Only one/);
  match(anomalies([observed(events[0], events[0])]), /out of order/);
  match(anomalies([observed(events[1], events[0])]), /out of order/);
});

Deno.test("a leader that replaces a live one, or that no observer sees, is reported", () => {
  match(anomalies([observed(leads(1, "a"), leads(2, "b"))]), /while a leads/);
  const term = { holder: "c", version: 3, campaignedAfter: 0 };
  match(anomalies([observed(...events)], [term]), /missed that c leads/);
});

Deno.test("a leader may overtake a waiter only if that has lost its place or came later", () => {
  const term = { holder: "c", version: 9, campaignedAfter: 2 };
  const renewed: ElectionEvent[] = [waits(2, "b"), waits(6, "b"), leads(9, "c")];
  match(anomalies([observed(...renewed)], [term]), /c overtakes b/);
  deepEqual(anomalies([observed(...renewed.toSpliced(1, 0, expires(5, "b")))], [term]), "");
  deepEqual(anomalies([observed(...renewed)], [{ ...term, campaignedAfter: 1 }]), "");
});
