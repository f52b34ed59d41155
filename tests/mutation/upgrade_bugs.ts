/**
 * Mutants of finalizing an upgrade.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const tests = ["tests/sim/cluster/upgrade_test.ts"];

export const upgradeBugs: readonly PlantedBug[] = [{
  name: "finalize: a delayed join of an older release is admitted",
  file: "sharding/cluster/state/meta_state.ts",
  find: "protocol < (state.finalizedProtocol ?? 0)",
  replace: "false",
  tests,
}, {
  name: "finalize: a joining node keeps its pin",
  file: "sharding/cluster/bootstrap/founding.ts",
  find: "if (grant.finalizedProtocol)",
  replace: "if (false)",
  tests,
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
  name: "finalize: pinning again promises a downgrade",
  file: "server/node/upgrade.ts",
  find: "machine.state.offeredProtocol ?? 0",
  replace: "0",
  tests,
}];
