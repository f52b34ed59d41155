/**
 * Names what keeps old versions under a retention rule of `0s`, which an operator sets to erase values.
 *
 * @module
 */
import {
  instanceOf,
  prefixRange,
  type RetentionRuleView,
  type RetentionView,
  rulesIn,
} from "../../../node/mod.ts";
import { keyShown } from "../../../formats/keys.ts";
import type { ClusterHolder } from "./cluster_holders.ts";

/** Returns the reasons why a vacuum of a prefix may have left values that such a rule was to discard. */
export async function vacuumObstacles(
  view: RetentionView,
  { prefix = "", holders }: {
    readonly prefix?: string;
    holders(): Promise<readonly ClusterHolder[]>;
  },
): Promise<string[]> {
  const { covering, inside } = rulesIn(view, { start: prefix, end: prefixRange(prefix).end });
  const erasing = [covering ?? [], inside].flat().filter(keepsNothing);
  if (erasing.length === 0) return [];
  const nested = erasing.flatMap(({ prefix: start, pattern }) =>
    pattern === undefined
      ? rulesIn(view, { start, end: prefixRange(start).end }).inside
      : view.rules.filter((rule) => instanceOf(pattern, rule.prefix) !== undefined)
  );
  const newest = Math.max(...erasing.map(({ oldestVersion }) => oldestVersion));
  const pins = (await holders()).filter(({ kind, ageMs, version, isHoldingBack }) =>
    ageMs === undefined ? isHoldingBack && kind !== "retention" : version <= newest
  );
  return [
    ...[...new Set(nested)].filter((rule) => !keepsNothing(rule))
      .map((rule) => `the retention rule on ${keyShown(rule.prefix)} keeps its own history`),
    ...pins.map(({ kind, id }) => `the ${kind} ${id} pins an older version`),
  ];
}

function keepsNothing({ term }: RetentionRuleView): boolean {
  return term.kind === "duration" && term.retentionMicros === 0;
}
