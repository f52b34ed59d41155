import { deepEqual, equal, rejects } from "node:assert/strict";
import { decodeMessage, encodeMessage } from "../../../server/links/message.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { LinkedClusters } from "./linked_clusters.ts";

Deno.test("A link whose peer denies or is away is made, and asks again", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  all.cut("east", "west");
  equal((await all.link("east", "west")).state, "down");
  all.heal();
  west.token = "secret";
  await all.until("refused", async () => (await east.view("west"))?.reason === "token");
  equal((await east.view("west"))?.state, "refused");
  await east.put("k", "x");
  const view = await east.links.put("west", { token: "secret" }, east.soon);
  await all.settled();
  deepEqual(await west.texts(), { k: "x" });
  equal(JSON.stringify([view, east.events("link")]).includes("secret"), false);
});

Deno.test("A token that a peer repeats is in no error, state or event", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  const token = west.token = "secret";
  const refuse = (reason: string) => {
    const refusal = encodeMessage({ refusal: { reason, detail: `Not with ${token}` } });
    all.onTheWay = ({ bytes, isAnswer }) => isAnswer ? refusal : bytes;
  };
  refuse("name_taken");
  await rejects(all.link("east", "west", { token }), { message: "Not with token" });
  refuse(token);
  const refused = await all.link("east", "west", { token });
  deepEqual([refused.reason, refused.detail], ["token", "Not with token"]);
  all.onTheWay = ({ bytes }) => {
    const { head, ...body } = decodeMessage(bytes);
    return encodeMessage({ ...body, head: head && { ...head, stuck: `Stuck at ${token}` } });
  };
  equal((await east.links.put("west", {}, east.soon)).detail, "Stuck at token");
  equal(east.events("link").join().includes(token), false);
});

Deno.test(
  "Each addition counts once, though messages are lost, damaged, and come again",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(8))) {
      const random = new SeededRandom(seed);
      const shape = { nodeCount: seed % 4 === 0 ? 3 : 1, shardCount: 1 + seed % 3 };
      const placed = { ...shape, replicaCount: seed === 8 ? 1 : undefined };
      await using all = await LinkedClusters.open({ east: placed, west: shape });
      const [east, west] = all.sites.values();
      const sent: Uint8Array[] = [];
      all.onTheWay = ({ bytes, isAnswer }) => {
        if (!isAnswer) sent.push(bytes);
        const fate = random.below(12);
        return fate > 1 ? bytes : fate === 0 ? undefined : bytes.with(bytes.length >> 1, 0);
      };
      await all.link("east", "west");
      for (let count = 0; count < 40; count++) {
        const mutations = [{ op: "add", key: "n", operand: 1 } as const];
        const site = random.below(2) === 0 ? east : west;
        await site.run({ kind: "transaction", checks: [], reads: [], mutations });
        await west.links.answer(sent[random.below(sent.length)], {
          signal: random.below(2) === 0 ? AbortSignal.abort() : new AbortController().signal,
        }).catch((error) => equal(error.code, "stopped"));
      }
      all.onTheWay = ({ bytes }) => bytes;
      await all.settled();
      for (const site of [east, west]) deepEqual(await site.texts(), { n: "40" });
    }
  }),
);
