/**
 * A model of first copies (`server/links/first_copy.ts`): which sites are ready while empty sites copy from each other
 * and from sites with data, in any order. The rule that decides is the product's own.
 *
 * @module
 */
import { upstreamOf } from "../../../server/links/first_copy.ts";
import type { CopyState } from "../../../server/links/message.ts";
import type { Model, Step } from "../shards/explore.ts";

/** A rule that is left out. */
export type FirstCopyMistake = "neighbors_only" | "any_version_of_a_source";

interface Site {
  readonly state: CopyState;
  /** The version vector, by site. */
  readonly seen: Readonly<Record<string, number>>;
  readonly copiedFrom: readonly string[];
}

type State = Readonly<Record<string, Site>>;

/**
 * Returns the model.
 *
 * @param links Pairs of one-letter names. A capital letter names a site with data.
 */
export function firstCopy(links: readonly string[], mistake?: FirstCopyMistake): Model<State> {
  const names = [...new Set(links.join(""))];
  const hasData = (name: string): boolean => name < "a";
  const peersOf = (name: string): string[] =>
    links.filter((link) => link.includes(name)).map((link) => link.replace(name, ""));
  /** The sites whose data a site must have: those that it reaches through empty sites. */
  const sourcesOf = (name: string): string[] => {
    const reached = new Set([name]);
    for (const one of reached) if (!hasData(one)) peersOf(one).forEach((peer) => reached.add(peer));
    return [...reached].filter(hasData);
  };
  const siteOf = (name: string): Site => {
    const awaited = hasData(name) ? [] : peersOf(name).map((name) => ({ name, prefixes: [""] }));
    const state = { name, identity: name.charCodeAt(0), stamp: 1, copiedAt: 1, awaited };
    return { state, seen: { [name]: 1 }, copiedFrom: [] };
  };

  function* stepsOf(name: string, all: State): Generator<Step<State>> {
    const site = all[name];
    if (site.state.awaited.length === 0) return;
    for (const peer of peersOf(name)) {
      const seen = Object.fromEntries(
        names.map((one) => [one, Math.max(site.seen[one] ?? 0, all[peer].seen[one] ?? 0)]),
      );
      const copiedFrom = [...new Set([...site.copiedFrom, peer])].sort();
      if (JSON.stringify([seen, copiedFrom]) === JSON.stringify([site.seen, site.copiedFrom])) {
        continue;
      }
      const next = { ...all, [name]: { ...site, seen, copiedFrom } };
      yield { label: `${name} receives from ${peer}`, state: next };
    }
    if (site.copiedFrom.length < peersOf(name).length) return;
    const upstream = upstreamOf(site.state, Object.values(all).map(({ state }) => state));
    const isComplete = mistake === "neighbors_only" || upstream.every(({ name, state }) => {
      const needed = mistake === "any_version_of_a_source" ? 1 : state?.copiedAt ?? Infinity;
      return Boolean(state?.awaited.length) || (site.seen[name] ?? 0) >= needed;
    });
    if (!isComplete) return;
    const ready = {
      ...site,
      state: { ...site.state, stamp: 2, copiedAt: 2, awaited: [] },
      seen: { ...site.seen, [name]: 2 },
    };
    const lacksData = sourcesOf(name).some((source) => !site.seen[source]);
    yield {
      label: `${name} becomes ready`,
      state: { ...all, [name]: ready },
      violation: lacksData ? "a ready site lacks data" : undefined,
    };
  }

  return {
    initial: Object.fromEntries(names.map((name) => [name, siteOf(name)])),
    nameOf: (all) => JSON.stringify(Object.values(all).map((one) => [one.seen, one.copiedFrom])),
    steps: (all) => names.flatMap((name) => [...stepsOf(name, all)]),
    isFinished: (all) => Object.values(all).every(({ state }) => state.awaited.length === 0),
    judge: () => undefined,
  };
}
