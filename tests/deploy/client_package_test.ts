/**
 * The transport that the packed client gets in each environment.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { pack } from "../../deploy/pack.ts";
import { findProgram, sh } from "../support/programs.ts";
import { isLongRun } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { installUndici } from "../support/transpiled_client.ts";

const deno = `"${Deno.execPath()}"`;
const hasNode = findProgram("node") !== undefined && findProgram("npm") !== undefined;

Deno.test("the packed client uses undici on Node.js and Deno, and a browser bundle has none", {
  ignore: !isLongRun || !hasNode,
}, () =>
  withFolder(async (cwd) => {
    const installed = `${cwd}/node_modules/ankylo-client`;
    Deno.mkdirSync(installed, { recursive: true });
    const tarball = await pack(cwd, { isClientOnly: true });
    await sh(`tar -xzf "${tarball}" --strip-components=1`, { cwd: installed });
    installUndici(cwd);
    const manifestOf = (name: string) =>
      JSON.parse(Deno.readTextFileSync(`${cwd}/node_modules/${name}/package.json`));
    const { version } = manifestOf("undici");
    deepEqual(manifestOf("ankylo-client").dependencies, { undici: version });
    const loader = new URL("../../client/http/undici/library.ts", import.meta.url);
    ok(Deno.readTextFileSync(loader).includes(`npm:undici@${version}/`));

    await using server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      ({ headers }) =>
        Response.json({ results: [{ status: 200, value: headers.get("user-agent") }] }),
    );
    const program = `import { connect } from "ankylo-client";
      const db = connect("http://127.0.0.1:${server.addr.port}", { routing: false, timeout: "2m" });
      console.log(await db.get("user agent"));`;
    Deno.writeTextFileSync(`${cwd}/package.json`, '{ "type": "module" }');
    Deno.writeTextFileSync(`${cwd}/app.js`, program);
    equal(await sh("node app.js", { cwd }), "ankylo\n");
    equal(await sh(`${deno} run --no-prompt --allow-net app.js`, { cwd }), "ankylo\n");

    await sh(`${deno} bundle --quiet --platform=browser --output=bundle.js app.js`, { cwd });
    doesNotMatch(Deno.readTextFileSync(`${cwd}/bundle.js`), /undici|"node:/);
    match(await sh("node bundle.js", { cwd }), /^node/);
  }));
