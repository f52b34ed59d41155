/**
 * Floors, which erase dropped keys early. A _floor_ raises the horizon of all keys under a prefix to the version of a
 * drop, whatever their retention rules are. It never moves, so it affects no later version.
 *
 * A list of floors is sorted by prefix, and has each prefix once.
 *
 * @module
 */
import type { Drop } from "../model/catalog.ts";
import type { Horizons } from "../model/key_space.ts";
import { isPassed } from "./drops.ts";
import { floorOf } from "./retention.ts";

type Floors = Horizons["floors"];

const lastJoins = new WeakMap<object, { parts: readonly Floors[]; joined: Floors }>();
/** For each list, the rules with which it was last checked, and the watermark below which no floor is passed. */
const lastChecks = new WeakMap<object, { rules: Horizons["rules"]; nextVersion: number }>();

/** Returns the highest floor of each prefix; undefined if there is none. */
export function joinedFloors(parts: readonly Floors[]): Floors {
  const [first, ...others] = parts.filter((part) => part !== undefined && part.length > 0);
  if (first === undefined) return undefined;
  // Many reads join the horizons of all shards, and there may be thousands of floors.
  const known = lastJoins.get(first);
  if (known?.parts.length === others.length && known.parts.every((one, at) => one === others[at])) {
    return known.joined;
  }
  const highest = new Map<string, Drop>();
  for (const floor of parts.flatMap((part) => part ?? [])) {
    if (floor.version > (highest.get(floor.prefix)?.version ?? 0)) highest.set(floor.prefix, floor);
  }
  const joined = [...highest.values()].sort((left, right) => left.prefix < right.prefix ? -1 : 1);
  lastJoins.set(first, { parts: others, joined });
  return joined;
}

/** Tells whether no key under a drop can be read at an earlier version. */
export function isErased(drop: Drop, horizons: Horizons): boolean {
  return drop.version <= floorOf(horizons, drop.prefix) || isPassed(drop, horizons);
}

/** Adds floors. */
export function withFloors(horizons: Horizons, added: readonly Drop[]): Horizons {
  if (added.length === 0) return horizons;
  return { ...horizons, floors: joinedFloors([added, horizons.floors]) };
}

/** Removes the floors that the other horizons have passed. */
export function withoutPassedFloors(horizons: Horizons): Horizons {
  const { floors, rules, userVersion } = horizons;
  if (floors === undefined) return horizons;
  const last = lastChecks.get(floors);
  if (last?.rules === rules && userVersion < last.nextVersion) return horizons;
  const standing = floors.filter((floor) => !isPassed(floor, horizons));
  if (standing.length < floors.length) {
    const { floors: _, ...rest } = horizons;
    return standing.length === 0 ? rest : { ...rest, floors: standing };
  }
  const ahead = floors.map(({ version }) => version).filter((version) => version > userVersion);
  lastChecks.set(floors, { rules, nextVersion: Math.min(...ahead) });
  return horizons;
}
