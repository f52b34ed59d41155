/**
 * Mutants of finalizing an upgrade.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/sim/cluster/upgrade_test.ts"];
const versionTests = ["tests/sharding/cluster/cluster_version_test.ts"];

export const upgradeBugs: readonly PlantedBug[] = [{
  name: "finalize: a delayed join of an older release is admitted",
  file: "sharding/cluster/state/meta_state.ts",
  find: "protocol < (state.finalizedProtocol ?? 0)",
  replace: "false",
  tests,
}, {
  name: "finalize: a joining node keeps its pin",
  file: "sharding/cluster/bootstrap/introduction.ts",
  find: "...protocolField(grant.finalizedProtocol),",
  replace: "",
  tests: versionTests,
}, {
  name: "finalize: a version outlives its connection",
  file: "consensus/peers/channel.ts",
  find: "this.#transport.renegotiated.delete(nodeId);",
  replace: "",
  tests,
}, {
  name: "finalize: an older member does not block",
  file: "server/node/upgrade.ts",
  find: "protocolMax === target",
  replace: "protocol !== undefined",
  tests,
}, {
  name: "version: a member that is down does not hold it",
  file: "sharding/cluster/cluster_version.ts",
  find: "channel.protocolOf(nodeId) : protocolVersionMin",
  replace: "channel.protocolOf(nodeId) : channel.ownProtocol",
  tests: versionTests,
}, {
  name: "version: the directory is not marked",
  file: "sharding/cluster/version_mark.ts",
  find: "await file.change({ protocol });",
  replace: "",
  tests: versionTests,
}];
