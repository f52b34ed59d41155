/**
 * Arguments that are easy to misread, through the CLI and HTTP.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual, ok } from "node:assert/strict";
import { withNode } from "../harness.ts";

Deno.test("every command that rewrites a value keeps the key's lease", () =>
  withNode(async (run) => {
    const output = async (line: string) => {
      const { exitCode, stdout, stderr } = await run(line.split(" "));
      equal(exitCode, 0, `${line}: ${stderr}`);
      return stdout.trim();
    };
    const lease = await output("lease grant 10m");
    const unleased = await output("put e 7");
    for (const put of ["a 1", "b 1", "c {} -t json", "d 1", "e 1"]) {
      await output(`put ${put} --lease ${lease}`);
    }
    deepEqual([await output("incr a"), await output("incr b 2 --ttl 1h")], ["2", "3"]);
    await output('patch c {"n":1} --upsert --ttl 1h');
    await output("touch d 1h");
    await output(`undelete e --to ${unleased}`);
    deepEqual([await output("ttl a"), await output("get e")], ["none", "7"]);
    for (const key of "bcd") notEqual(await output(`ttl ${key}`), "none");
    await output(`lease revoke ${lease}`);
    for (const key of "abcde") equal((await run(["get", key])).exitCode, 1, key);
  }));

Deno.test("a duration without a unit is refused", () =>
  withNode(async (run) => {
    for (const line of ["put k 1 --ttl", "incr n --window", "lease grant", "touch k"]) {
      equal((await run([...line.split(" "), "1h"])).stderr, "");
      const { stderr } = await run([...line.split(" "), "60000"]);
      match(stderr, /invalid_usage: .* 60000s or 60000ms/);
    }
    ok(Number((await run(["ttl", "k"])).stdout) <= 3_600);
  }));

Deno.test("a route without conditions rejects conditional headers", () =>
  withNode(async (_run, { url }) => {
    const conditions = [
      ["If-None-Match", "*"],
      ["If-Match", "*"],
      ["If-Unmodified-Since", new Date(0).toUTCString()],
    ];
    for (const path of ["txn", "batch", "queue/q", "leases"]) {
      for (const [name, value] of conditions) {
        const init = { method: "POST", body: "{}", headers: { [name]: value } };
        const { code, header } = await (await fetch(`${url}/v1/${path}`, init)).json();
        deepEqual([code, header], ["invalid_request", name], path);
      }
    }
  }));

Deno.test("import takes the decimal separator of money from no other column", () =>
  withNode(async (run, _server, folder) => {
    const path = `${folder}/flats.csv`;
    const tables = [
      ["id,price,lat\n1,250.000 €,48.2082\n", "comma"],
      ["id;price;area\n1;$250,000;48,25\n", "point"],
      ["id,price,fee\n1,250.000 €,$1.50\n", "comma"],
    ];
    for (const name of ["price (€)", "net_eur", "Total (SEK)"]) {
      await Deno.writeTextFile(path, `id;${name};lat\n1;250.000;48.2082\n`);
      match((await run(["import", path, "--key", "{id}", "--amounts"])).stderr, /use --decimal/);
    }
    for (const [table, decimal] of tables) {
      await Deno.writeTextFile(path, table);
      for (const flags of [["--amounts"], ["--types", "price=number"]]) {
        const line = ["import", path, "--key", "flat/{id}", ...flags];
        const { exitCode, stderr } = await run(line);
        notEqual(exitCode, 0, table);
        match(stderr, /column "price".*--decimal/);
        await run([...line, "--decimal", decimal]);
        equal(JSON.parse((await run(["get", "flat/1"])).stdout).price, 250_000);
      }
    }
  }));
