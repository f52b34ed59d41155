/**
 * Connects planned switchovers to the parts of a node.
 *
 * @module
 */
import { readOnlyError } from "../../sharding/shard/model/write_fence.ts";
import { Switchover } from "../backup/switchover/switchover.ts";
import type { NodeConfig } from "./node_config.ts";
import type { NodeParts } from "./opening.ts";

/** Returns undefined on a node without data. */
export function openSwitchover(config: NodeConfig, parts: NodeParts): Switchover | undefined {
  const { standby, router, machine } = parts;
  if (standby === undefined) return undefined;
  machine.observe(() => {
    const role = parts.role();
    // Watches would wait for changes that only the successor gets.
    if (role.role === "demoted") router.watches.failAll(readOnlyError(role));
  });
  return new Switchover({
    machine,
    identity: parts.identity,
    metaGroup: parts.metaGroup,
    control: parts.control,
    calls: parts.calls,
    clock: parts.clock,
    archives: parts.archives,
    readiness: parts.readiness,
    standby,
    hasOwnArchive: (config.archives ?? []).length > 0,
    versionCeiling: async (options) =>
      Math.max(await router.gate.version(options), router.replica.versionNow),
    leaders: () => router.leaders,
  });
}
