/**
 * Problems with the settings and secrets that must be equal on all nodes.
 *
 * @module
 */
import { findDifferences } from "../../../config/equal_settings.ts";
import { flagOf } from "../../../config/field.ts";
import {
  listedTokens,
  type NodeSettings,
  reportingMembers,
  type RootTokenState,
} from "../../../node/mod.ts";
import type { NodeFigures } from "./overview_figures.ts";

/** The facts that are judged. */
export interface SettingsFacts {
  readonly state: RootTokenState;
  readonly told: ReadonlyMap<string, Pick<NodeFigures, "ownSettings">>;
  readonly nowMicros: number;
  /** Only an operator is told values, and the names of tokens. */
  readonly isOperator?: boolean;
}

/** A problem before the table has completed it. */
export interface SettingsProblem {
  readonly code: "settings_differ" | "root_token_retired";
  readonly nodes: readonly string[];
  readonly detail: string;
}

/** The time that a rotation of the cluster secret or a key may pause between two nodes. */
const rotationMicrosMax = 3_600_000_000;

/** Returns the problems. */
export function settingsProblems(facts: SettingsFacts): readonly SettingsProblem[] {
  const { state, nowMicros, isOperator } = facts;
  const nodes = currentSettings(facts);
  // Below version 20, the cluster does not record when a node's settings have changed.
  const changedAtMicros = Math.max(...Object.values(state.reportedAtMicros ?? [nowMicros]));
  const mayRotate = nowMicros - changedAtMicros < rotationMicrosMax;
  const differences = findDifferences(nodes).filter(({ isRotation }) => !isRotation || !mayRotate)
    .map(({ field, nodes, text, isRotation }): SettingsProblem => {
      const cause = isRotation ? ", because a rotation was not completed" : "";
      const values = isOperator ? text : nodes.join(", ");
      const detail = `${flagOf(field)} differs between nodes${cause} (${values})`;
      return { code: "settings_differ", nodes, detail };
    });
  return [...differences, ...tokenProblems(nodes, facts)];
}

/** A node that responds may have restarted, and not have stored its report yet. */
function currentSettings({ state, told }: SettingsFacts): readonly NodeSettings[] {
  const hasFingerprints = state.fingerprintKey !== undefined;
  return reportingMembers(state).flatMap(({ name, role, nodeId }) => {
    const live = told.get(name)?.ownSettings;
    const settings = live?.hasFingerprints === hasFingerprints
      ? live.values
      : state.memberSettings?.[nodeId];
    return settings === undefined ? [] : [{ name, role, settings }];
  });
}

function tokenProblems(
  nodes: readonly NodeSettings[],
  { state, isOperator }: SettingsFacts,
): readonly SettingsProblem[] {
  const all = nodes.flatMap(({ name: node, settings }) =>
    listedTokens(state, settings).map((token) => ({ ...token, node }))
  );
  const problems = new Map<string, SettingsProblem>();
  for (const same of Map.groupBy(all, (one) => `${one.name}:${one.fingerprint}`).values()) {
    const [{ name, retirementId }] = same;
    const holders = [...new Set(same.map(({ node }) => node))];
    const lacking = nodes.map((node) => node.name).filter((node) => !holders.includes(node));
    const token = isOperator && name !== "" ? `root token named ${name}` : "root token";
    if (retirementId !== undefined) {
      const id = isOperator ? ` (retirement ${retirementId})` : "";
      const detail = `A retired ${token}${id} is still configured on ${holders.join(", ")}`;
      problems.set(`retired ${holders}`, { code: "root_token_retired", nodes: holders, detail });
    } else if (lacking.length > 0) {
      const detail = `--access-token-file differs between nodes: a ${token} is on ` +
        `${holders.join(", ")}, but not on ${lacking.join(", ")}`;
      const names = nodes.map((node) => node.name);
      problems.set(`differs ${holders}`, { code: "settings_differ", nodes: names, detail });
    }
  }
  return [...problems.values()];
}
