import { deepEqual, equal } from "node:assert/strict";
import type { CommandResult } from "../../../../server/node/mod.ts";
import { footprint, freesRoom } from "../../../../sharding/shard/commands/command.ts";
import type { Resolve } from "../../../../sharding/shard/commands/resolve.ts";
import { readRecord } from "../../../../sharding/shard/conflicts/record.ts";
import { deleteBy } from "../../../../sharding/shard/conflicts/rule.ts";
import { withNode } from "../../../support/server/real_node.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import {
  ConflictingCluster,
  eastSettings,
  lateRank,
} from "../../../support/sharding/conflicting_cluster.ts";
import { putText } from "../../../support/sharding/entry_building.ts";

const soon = () => ({ deadlineMs: performance.now() + 60_000 });

/** Runs a test on a cluster whose key `k` is "mine". */
function test(
  name: string,
  run: (east: ConflictingCluster, version: number) => Promise<void>,
): void {
  Deno.test(name, () =>
    withNode(async ({ node }) => {
      const east = new ConflictingCluster(node.database, soon);
      await east.link();
      await run(east, await east.put("k", "mine"));
    }));
}

/** Decides about the last conflict. */
async function decide(east: ConflictingCluster, take: Resolve["take"]): Promise<CommandResult> {
  const { key, name } = (await east.conflicts()).at(-1) ?? { key: "", name: "" };
  return await east.database.run({ kind: "resolve", key, name, take }, soon());
}

/** Returns the text of `k`, whether it has a version, and the number of conflicts. */
async function stateOf(east: ConflictingCluster, version: number) {
  const { value } = await east.database.get("k", soon());
  const text = value && new TextDecoder().decode(value.bytes);
  return [text, value?.version === version, (await east.conflicts()).length];
}

const amount = { kind: "add", isAmount: true, birth: "2+1" } as const;

// Guarantee: REP-2
test("resolve takes one lost write as an own one, and leaves the others", async (east, version) => {
  await east.arrive("k", "first");
  await east.arrive("k", "second");
  await decide(east, "lost");
  deepEqual(await stateOf(east, version), ["second", false, 1]);
  equal((await east.conflicts())[0].shown.cluster, "east");
});

test(
  "deletes for a lost delete, and brings back what a delete has beaten",
  async (east, version) => {
    await east.arrive("k", null);
    await decide(east, "lost");
    deepEqual(await stateOf(east, version), [undefined, false, 0]);
    await east.put("k", "again");
    await east.arrive("k", null, { rank: lateRank });
    await decide(east, "lost");
    deepEqual(await stateOf(east, version), ["again", false, 0]);
  },
);

// Guarantee: REP-2
test("resolve dismisses without a write, also away from the home", async (east, version) => {
  await east.arrive("k", "theirs");
  await east.link({ kind: "home", home: "west" });
  deepEqual(await decide(east, "lost"), {
    outcome: "refused",
    reason: "not_home",
    key: "k",
    home: "west",
    url: undefined,
  });
  await decide(east, "shown");
  deepEqual(await stateOf(east, version), ["mine", true, 0]);
});

test(
  "dismisses an amount by a write, so that only later additions come back",
  async (east, version) => {
    await east.arrive("k", 5, amount);
    await decide(east, "shown");
    deepEqual(await stateOf(east, version), ["mine", false, 0]);
    await east.arrive("k", 7, amount);
    const { op, value } = (await east.conflicts()).at(-1)?.lost ?? {};
    deepEqual([op, new TextDecoder().decode(value?.bytes)], ["add", "2"]);
    await decide(east, "lost");
    equal((await stateOf(east, version))[0], "2");
  },
);

for (const [take, phone] of [["lost", 2], ["shown", 1]] as const) {
  test(
    `resolve keeps the merged fields of both sides, taking what is ${take}`,
    async (east, version) => {
      await east.link({ kind: "merge" });
      await east.put("k", '{"phone":1,"mail":1}');
      await east.arrive("k", '{"phone":2,"city":2}', {
        kind: "fields",
        fields: { stamps: [], open: [] },
      });
      await decide(east, take);
      const [text, , count] = await stateOf(east, version);
      deepEqual([JSON.parse(`${text}`), count], [{ phone, mail: 1, city: 2 }, 0]);
    },
  );
}

test("resolve is no write that too many conflicts forbid", async (east, version) => {
  await east.link({ kind: "both" });
  for (let count = 0; count < 17; count++) await east.arrive("k", `lost ${count}`);
  const refused = await east.database.run({ kind: "delete", key: "k" }, soon());
  deepEqual(refused, { outcome: "refused", reason: "conflicts_open", key: "k" });
  await decide(east, "lost");
  deepEqual(await stateOf(east, version), ["lost 16", false, 16]);
});

test(
  "resolve takes no value under a unique index that came after the link",
  async (east, version) => {
    await east.arrive("k", "theirs");
    await east.link(undefined, []);
    const declaration = {
      action: "create_index",
      prefix: "k",
      fields: "mail",
      isUnique: true,
    } as const;
    await east.commit({ kind: "declare", declaration });
    equal((await decide(east, "lost")).outcome, "invalid");
    await decide(east, "shown");
    deepEqual(await stateOf(east, version), ["mine", true, 0]);
  },
);

// Guarantee: REP-2
Deno.test("resolve has a dismissal told to clusters that know all writes", () => {
  const applied = new AppliedStore();
  const settings = JSON.stringify(eastSettings);
  const lost = {
    identity: 2,
    version: 1,
    isAmount: false,
    rank: 1,
    kind: "none",
    envelope: deleteBy(""),
  } as const;
  const offer = { known: [], fresh: [lost], seen: new Map(), isTold: false };
  applied.run(
    10,
    { kind: "declare", declaration: { action: "set_links", prefix: "", before: 0, settings } },
    putText("k", "mine"),
    { kind: "link", settingsVersion: 10, states: [], changes: [["k", offer]] },
    { kind: "resolve", key: "k", name: "2-1", take: "shown" },
  );
  const { toldAt, writes } = readRecord("k", {
    store: applied.store,
    links: eastSettings,
    version: 13,
  });
  deepEqual([toldAt, writes.length], [13, 1]);
});

Deno.test("resolve passes on a full disk if it lets a loser go, which no delete does", () => {
  const passes = (["shown", "lost"] as const).map((take) => {
    const command = { kind: "resolve", key: "k", name: "2-1", take } as const;
    return freesRoom(command, footprint(command));
  });
  deepEqual(passes, [true, false]);
});
