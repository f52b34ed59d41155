import { deepEqual, equal } from "node:assert/strict";
import { PeerCallError, type PeerChannel } from "../../../../consensus/mod.ts";
import {
  askMembers,
  removedError,
} from "../../../../sharding/cluster/bootstrap/members_question.ts";
import { FakeChannel } from "../admin_fixture.ts";
import { nonceOf } from "../member_fixture.ts";

const question = { clusterId: "c", nodeId: 1, nonce: nonceOf(1), peerAddress: "n1" };

async function ask(answerAt: FakeChannel["answerAt"]): Promise<unknown> {
  const channel = Object.assign(new FakeChannel(), { answerAt });
  return await askMembers(channel as unknown as PeerChannel, "x", { question, deadlineMs: 1 });
}

Deno.test("askMembers() takes what a member of the same cluster says", async () => {
  const answer = { clusterId: "c", members: [] };
  deepEqual(await ask((_address, _kind, body) => ({ ...answer, body })), {
    ...answer,
    body: question,
  });
  equal(await ask(() => ({ clusterId: "d", members: [] })), undefined);
});

Deno.test("askMembers() tells a removal from all other failures", async () => {
  const failing = (error: Error) => () => {
    throw error;
  };
  equal(await ask(() => undefined), undefined);
  equal(await ask(failing(new PeerCallError("not_implemented", "later"))), undefined);
  equal(await ask(failing(removedError(1))), "node 1 was removed from the cluster");
});
