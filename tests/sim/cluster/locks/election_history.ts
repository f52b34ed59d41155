/**
 * Checks what the observers of an election saw against each other, and against what the leaders were told.
 *
 * All checks use versions, so they apply whatever the clocks show.
 *
 * @module
 */

/** A change of the lock's key or of a waiter's key. */
export interface ElectionEvent {
  readonly version: number;
  readonly type: string;
  readonly key: string;
  /** The holder that a `set` names. */
  readonly holder?: string;
}

/** What one watch has delivered, across all its reconnections. */
export interface Observation {
  /** The keys at `from`, each as its last `set`. */
  readonly initial: readonly ElectionEvent[];
  readonly from: number;
  readonly events: ElectionEvent[];
}

/** A leadership, as its leader knows it. */
export interface Term {
  readonly holder: string;
  /** Its fencing token. */
  readonly version: number;
  /** A version that was committed before it began to campaign. */
  readonly campaignedAfter: number;
}

/** Everything that is known about one election. */
export interface ElectionHistory {
  readonly key: string;
  readonly observations: Observation[];
  readonly terms: Term[];
}

/** Returns the version up to which an observation is complete. */
export function endOf({ from, events }: Observation): number {
  return events.at(-1)?.version ?? from;
}

/** Describes each contradiction in a history. */
export function electionAnomalies({ key, observations, terms }: ElectionHistory): string[] {
  return observations.flatMap((one, at) => [
    ...sequenceAnomalies(one, key),
    ...terms.flatMap((term) => [...termAnomalies(one, { key, term })]),
    ...observations.slice(0, at).flatMap((other) => disagreements(one, other)),
  ]);
}

/** Compares two observations over the versions that both cover. */
export function disagreements(left: Observation, right: Observation): string[] {
  const from = Math.max(left.from, right.from);
  const to = Math.min(endOf(left), endOf(right));
  if (from > to) return [];
  const [ofLeft, ofRight] = [left, right].map((one) =>
    new Set([
      ...[...stateAt(one, from).values()].map(({ last }) => describe(last)),
      ...one.events.filter(({ version }) => version > from && version <= to).map(describe),
    ])
  );
  return [...ofLeft.symmetricDifference(ofRight)].map((one) => `Only one observer has seen ${one}`);
}

/** Events are in order, none repeats, and the lock passes to another holder only after its removal. */
function* sequenceAnomalies({ initial, from, events }: Observation, key: string): Iterable<string> {
  let leader = initial.find((event) => event.key === key)?.holder;
  let version = from + 1;
  const seen = new Set<string>();
  for (const event of events) {
    const text = describe(event);
    if (event.version < version || seen.has(text)) yield `An observer sees ${text} out of order`;
    version = event.version;
    seen.add(text);
    if (event.key !== key) continue;
    if (event.type === "set" && event.holder !== (leader ?? event.holder)) {
      yield `An observer sees ${text} while ${leader} leads`;
    }
    leader = event.holder;
  }
}

/** A leader is seen at its token, and has not overtaken a candidate that waited throughout its campaign. */
function* termAnomalies(
  observation: Observation,
  { key, term: { holder, version, campaignedAfter } }: {
    readonly key: string;
    readonly term: Term;
  },
): Iterable<string> {
  if (version <= observation.from || version > endOf(observation)) return;
  const state = stateAt(observation, version);
  const leader = state.get(key)?.last;
  if (leader?.holder !== holder || leader.version !== version) {
    yield `An observer has missed that ${holder} leads from ${version}`;
  }
  for (const { last, since } of state.values()) {
    if (last.key !== key && since <= campaignedAfter) yield `${holder} overtakes ${last.holder}`;
  }
}

/** Returns the keys at a version: the last `set` of each, and since when it has existed without a gap. */
function stateAt(
  { initial, events }: Observation,
  version: number,
): Map<string, { readonly last: ElectionEvent; readonly since: number }> {
  const state = new Map(initial.map((last) => [last.key, { last, since: last.version }]));
  for (const last of events) {
    if (last.version > version) break;
    if (last.type !== "set") state.delete(last.key);
    else state.set(last.key, { last, since: state.get(last.key)?.since ?? last.version });
  }
  return state;
}

function describe({ type, key, holder, version }: ElectionEvent): string {
  return `the ${type} of ${key}${holder === undefined ? "" : ` by ${holder}`} at ${version}`;
}
