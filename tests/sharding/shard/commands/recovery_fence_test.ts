import { deepEqual } from "node:assert/strict";
import type { Command, RequestIdentity } from "../../../../server/node/mod.ts";
import { decodeCommand, encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { reconciliationRequest } from "../../../../sharding/shard/commands/declare.ts";
import { withDeclaration } from "../../../../sharding/shard/model/declarations.ts";
import { type FenceState, whyFenced } from "../../../../sharding/shard/commands/recovery_fence.ts";
import { ByteWriter, SeededRandom } from "../../../../storage/env/mod.ts";
import { emptyCatalog } from "../../../../storage/mod.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { createUnique, putUser, setUsers } from "../../../support/sharding/unique_users.ts";

const catalog = withDeclaration(emptyCatalog, {
  action: "create_index",
  prefix: "u/",
  fields: "v",
  isUnique: true,
}, 7);
const fences: Record<string, FenceState | undefined> = {
  stale: { phase: "reconciling", id: 2, isStale: true },
  intact: { phase: "reconciling", id: 2, isStale: false },
  validating: { phase: "validating", indexVersions: [7] },
  otherIndex: { phase: "validating", indexVersions: [8] },
  none: undefined,
};

function fencedIn(command: Command, request?: RequestIdentity): string[] {
  const out = new ByteWriter();
  encodeCommand(out, command, { request, valueSizeBytesMax: 100 });
  const decoded = decodeCommand(out.view(), 0, out.length);
  return Object.keys(fences).filter((name) => whyFenced(decoded, { fence: fences[name], catalog }));
}

Deno.test("whyFenced() holds back only the writes that a repair depends on", () => {
  deepEqual(fencedIn(putText("other", "x")), ["stale"]);
  deepEqual(fencedIn(setUsers({ a: undefined })), ["stale"]);
  deepEqual(fencedIn(putUser("a", 1)), ["stale", "intact", "validating"]);
  deepEqual(fencedIn(setUsers({ a: undefined, b: 1 })), ["stale", "intact", "validating"]);
  deepEqual(fencedIn(createUnique), ["stale", "intact"]);
});

Deno.test("whyFenced() admits a repair only during its own reconciliation", () => {
  const of = (id: number) => fencedIn(createUnique, reconciliationRequest(id, new SeededRandom(1)));
  deepEqual(of(2), ["validating", "otherIndex", "none"]);
  deepEqual(of(1), Object.keys(fences));
});
