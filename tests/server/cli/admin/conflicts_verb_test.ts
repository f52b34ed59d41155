import { deepEqual, equal, match } from "node:assert/strict";
import { lateRank } from "../../../support/sharding/conflicting_cluster.ts";
import { withConflicts } from "../../../support/server/conflicting_app.ts";
import { cli } from "../harness.ts";

Deno.test("ankylo conflicts lists, takes, dismisses, and sets policies", () =>
  withConflicts(async ({ east, url }) => {
    const run = async (line: string) => {
      const { stdout, stderr } = await cli([...line.split(" "), "--url", url]);
      return (stdout + stderr).replace(/^[┌├└].*\n|│/gm, "");
    };
    equal(await run("conflicts"), "no conflicts\n");
    await east.put("k1", "mine");
    await east.arrive("k1", null, { rank: lateRank });
    const many = Array.from({ length: 66 }, (_, n) => `k2/${n}`);
    await east.arrive(many, "one");
    await east.arrive(many, "two");
    const table = await run("conflicts --limit 1");
    match(
      table,
      /k1 +shown +\(delete\) +west:w1\/shop .*\n +lost +mine +east:node1 .*\nmore results/,
    );
    const [{ id }, other] = JSON.parse(await run("conflicts k --output json")).conflicts;
    match(await run(`conflicts take ${id} --if-match ${"0".repeat(20)}`), /precondition_failed/);
    match(await run(`conflicts take ${id}`), /^taken: \w{20}\n$/);
    match(await run("get k1"), /^mine/);
    match(await run("history k1"), /delete .*west:w1\/shop/);
    match(await run(`conflicts dismiss ${id}`), /not_found/);
    match(await run("conflicts dismiss"), /invalid_usage/);
    equal(await run(`conflicts dismiss ${other.id}`), "dismissed\n");
    equal(await run("conflicts dismiss --prefix k2/ --yes"), "dismissed 65\n");
    deepEqual(await east.conflicts(), []);

    equal(await run("conflicts policy k1 home=west --keep 2d"), "set\n");
    match(await run("conflicts policy"), /k1 +home=west +2d/);
    match(await run("conflicts policy k1 first"), /invalid_usage/);
    match(await run("conflicts policy k1 none"), /not_home/);
    equal(await run("conflicts policy k1 none --force"), "removed\n");
  }));

Deno.test("ankylo conflicts shows the whole document that a take would store", () =>
  withConflicts(async ({ east, url }) => {
    const note = "long ".repeat(20);
    await east.link({ kind: "merge" });
    await east.put("k", `{"note":"${note}","color":"red"}`);
    await east.arrive("k", '{"color":"blue"}', { kind: "fields" });
    const { stdout } = await cli(["conflicts", "--url", url]);
    match(stdout, new RegExp(`taken.*{"note":"${note}","color":"blue"}`));
  }));
