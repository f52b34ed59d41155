import { deepEqual, equal } from "node:assert/strict";
import { archiveState, smallArchives, target } from "../../api/archive_tasks/archived_node.ts";
import { noArchives, problem } from "../../../support/server/harness.ts";
import { Forwarding } from "./forwarding_fixture.ts";

const away = noArchives({
  states: () => [
    archiveState({ archiverId: 3 }),
    archiveState({ target: "s3://b/a", archiverId: 2 }),
  ],
});

Deno.test("A request about an archive goes to the node that works for it", async () => {
  const answer = () => Response.json({ target });
  await using given = await Forwarding.open(answer, { archives: away });
  const path = `/v1/admin/backups?target=${encodeURIComponent(target)}`;
  deepEqual(await (await given.app.request(`http://localhost${path}`)).json(), { target });
  deepEqual(given.sent.map(({ to, target }) => [to, target]), [["node3", path]]);
  const unnamed = await given.app.request("http://localhost/v1/admin/backups");
  equal((await problem(unnamed, 400, "invalid_request")).parameter, "target");
});

Deno.test("Answers of several nodes that work for archives are put together", async () => {
  const own = await smallArchives();
  const archives = noArchives({
    ...own,
    states: () => [archiveState(), ...away.states()].slice(0, 1).concat(away.states()[1]),
  });
  const shown = { target: "s3://b/a", node: "node2", phase: "shipping" };
  const answer = () => Response.json({ archives: [shown] });
  await using given = await Forwarding.open(answer, { archives, holdsData: true });
  const answered = await (await given.app.request("http://localhost/v1/admin/archive")).json();
  deepEqual(answered.archives.map((archive: { node: string }) => archive.node), ["node1", "node2"]);
  deepEqual(given.sent.map(({ to }) => to), ["node2"]);
});

Deno.test("A request about an archive whose node is away may be sent again", async () => {
  const archives = noArchives({ states: () => [archiveState({ archiverId: 9 })] });
  await using given = await Forwarding.open(() => new Response(), { archives });
  const response = await given.app.request("http://localhost/v1/admin/restore-points");
  equal((await problem(response, 503, "no_leader")).retryable, true);
});

Deno.test("A request about an archive waits for its first archiver", async () => {
  const states: ReturnType<typeof archiveState>[] = [];
  const archives = noArchives({
    states: () => states,
    claimed: () => Promise.resolve().then(() => void states.push(archiveState({ archiverId: 3 }))),
  });
  await using given = await Forwarding.open(() => Response.json({ target }), { archives });
  const response = await given.app.request("http://localhost/v1/admin/backups");
  deepEqual(await response.json(), { target });
});
