import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { protocolVersionMax } from "../../../consensus/mod.ts";
import { loneIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { MetaMachine } from "../../../sharding/cluster/directory/meta_machine.ts";
import {
  applyMeta,
  emptyMetaState,
  type MetaState,
} from "../../../sharding/cluster/state/meta_state.ts";
import { plainLayout } from "../../../sharding/cluster/state/shard_layout.ts";
import { UnknownFormatError } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const { founders } = loneIdentity("a", { clusterId: "c", nonce: "n", layout: plainLayout });
const lone: MetaState = { ...emptyMetaState, clusterId: "c", members: founders };
const command = { kind: "finalize", protocol: protocolVersionMax, memberIds: [1] } as const;

Deno.test("finalize is refused if a member has joined since the survey", () => {
  const { state, outcome } = applyMeta(lone, { ...command, memberIds: [] }, 1);
  ok(!outcome.isDone);
  deepEqual([outcome.code, state], ["changing", lone]);
});

Deno.test("the finalized protocol never falls, even in a forced recovery", () => {
  const { state } = applyMeta(lone, command, 1);
  equal(applyMeta(state, { ...command, protocol: protocolVersionMax - 1 }, 2).state, state);
  const recovered = applyMeta(state, { kind: "recover", clusterId: "d", nodeId: 1 }, 3).state;
  equal(recovered.finalizedProtocol, protocolVersionMax);
});

Deno.test("a release stops at the entry and the checkpoint of a later protocol", async () => {
  const later = protocolVersionMax + 1;
  throws(() => applyMeta(lone, { ...command, protocol: later }, 1), UnknownFormatError);
  const config = { disk: new MemoryDisk(), directory: "/meta", clock: { wallMicros: () => 1 } };
  config.disk.createDirectory(config.directory);
  await MetaMachine.begin(config, { ...lone, finalizedProtocol: later });
  await rejects(MetaMachine.open(config), { code: "unsupported_format" });
});
