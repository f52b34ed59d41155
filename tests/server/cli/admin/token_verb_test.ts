import { deepEqual, equal, match } from "node:assert/strict";
import { Connection } from "../../../../client/mod.ts";
import { cli, withNode } from "../harness.ts";

Deno.test("token limit sets and removes a rate limit, and both are audited", async () => {
  await withNode(async (run, _server, folder) => {
    const asRoot = (line: string) => run([...line.split(" "), "--token", "root"]);
    await asRoot("token create shop --write a/");
    match((await asRoot("token limit shop --requests-per-second 25")).stdout, /limited to 25 /);
    match((await asRoot("token list")).stdout, /shop .* 25 /);
    match((await asRoot("token limit shop --remove")).stdout, /shop has no rate limit/);
    for (const line of [
      "shop",
      "shop --remove --requests-per-second 1",
      "shop --requests-per-second 0",
    ]) {
      equal((await asRoot(`token limit ${line}`)).exitCode, 2, line);
    }
    match((await asRoot("token limit token --remove")).stderr, /not_found/);
    await asRoot("audit verify");
    const trail = Deno.readDirSync(`${folder}/data/audit`)
      .map(({ name }) => Deno.readTextFileSync(`${folder}/data/audit/${name}`)).toArray().join("");
    match(trail, /"setTokenLimit","about":\{"id":"\w{16}","requestsPerSecond":25\},"status":200/);
    match(trail, /"removeTokenLimit","about":\{"id":"\w{16}"\},"status":200/);
  }, { accessToken: "root" });
});

Deno.test("token create, list, whoami, rotate and revoke manage the tokens of a node", async () => {
  await withNode(async (run, { url }) => {
    const token = (secret: string, line: string) =>
      run(["token", ...line.split(" "), "--token", secret.trim()]);
    const made = await token("root", "create shop --admin a/ --read b/ --read c/ --ttl 1h");
    match(made.stdout, /^ank_\w+\n$/);
    match(made.stderr, /expires at .* not be shown again/);
    const till = await token(
      made.stdout,
      "create till --key-base64 --write YS// --partial --ttl 1m",
    );
    const { rights } = JSON.parse((await token(till.stdout, "whoami -o json")).stdout);
    deepEqual(rights, [{ prefixBase64: "YS//", can: "write", partial: true }]);
    match(
      (await token("root", "list")).stdout,
      /read b\/, read c\/, admin a\/.* token [^]*till .* write base64:YS\/\/ \(partial name\) .* shop/,
    );
    const line = `ankylo token revoke --url ${url} --token root ti`;
    equal((await cli(["complete", line])).stdout, "till\n");

    const rotated = await token("root", "rotate shop --keep-old 1m");
    const codes = () =>
      Promise.all(
        [made, rotated, till].map(async ({ stdout }) => (await token(stdout, "whoami")).exitCode),
      );
    match((await token("root", "revoke shop")).stderr, /till.*--cascade or --keep-descendants/);
    deepEqual(await codes(), [0, 0, 0]);
    match(
      (await token("root", `revoke ${made.stdout.trim()} --cascade`)).stdout,
      /^revoked \w+, \w+\n$/,
    );
    deepEqual(await codes(), [1, 1, 1]);
    match((await token("root", "revoke shop")).stderr, /^ankylo: not_found: /);

    match((await token("root", "create app --write tenant/1")).stderr, /--partial/);
    match((await token("root", "create app --write ")).stderr, /--all/);
    const admin = await token("root", "create admin --all admin");
    const app = await token(admin.stdout, "create app --write app/");
    equal((await token("root", "revoke admin --keep-descendants")).exitCode, 0);
    equal((await token(app.stdout, "whoami")).exitCode, 0);
  }, { accessToken: "root" });
});

Deno.test("token create without rights is wrong usage", async () => {
  const { exitCode, stderr } = await cli(["token", "create", "shop"]);
  equal(exitCode, 2);
  match(stderr, /specify --read, --write, --admin or --all/);
});

Deno.test("token revoke finds an expired token, but prefers a valid one of the same name", async () => {
  const tokens = [{ id: "a1", name: "shop" }];
  const ended = [["b1", "shop"], ["b2", "mail"], ["b3", "mail"]]
    .map(([id, name]) => ({ id, name, revocable: true }));
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const { pathname, searchParams } = new URL(request.url);
    if (request.method === "DELETE") {
      return Response.json({ revoked: pathname.split("/").slice(-1) });
    }
    const all = [...ended, { id: "c1", name: "mail" }];
    return Response.json({ tokens, ...searchParams.has("ended") && { ended: all } });
  });
  const url = `http://127.0.0.1:${server.addr.port}`;
  for (const [named, id] of [["shop", "a1"], ["b1", "b1"], ["mail", "b3"]]) {
    equal((await cli(["token", "revoke", named, "--url", url])).stdout, `revoked ${id}\n`);
  }
  match((await cli(["token", "rotate", "mail", "--url", url])).stderr, /^ankylo: not_found: /);
});

Deno.test("the CLI and the client get a secret although the responses to a sign-up are lost", async () => {
  await withNode(async (run, { url }) => {
    const created = await run(["token", "create", "signup", "--create", "t/", "--token", "root"]);
    const token = created.stdout.trim();
    let losses: ((response: Response) => Response)[] = [];
    const options = { hostname: "127.0.0.1", port: 0, onListen() {} };
    await using proxy = Deno.serve(options, async (request) => {
      const { method, headers } = request;
      const body = method === "POST" ? await request.bytes() : undefined;
      const response = await fetch(url + new URL(request.url).pathname, { method, headers, body });
      const lose = method === "POST" && response.ok ? losses.shift() : undefined;
      if (lose === undefined) return response;
      await response.bytes();
      return lose(response);
    });
    const proxyUrl = `http://127.0.0.1:${proxy.addr.port}`;
    const signUps = {
      async cli(): Promise<string> {
        const line = `token create cli --write t/cli/ --url ${proxyUrl} --token ${token}`;
        return (await cli(line.split(" "))).stdout.trim();
      },
      async client(): Promise<string> {
        const connection = new Connection([proxyUrl], { token });
        const rights = [{ prefix: "t/client/", can: "write" }];
        const body = JSON.stringify({ name: "client", rights });
        const request = { path: "/v1/admin/tokens", body, options: {} };
        const sent = connection.send<{ token: string }>(request);
        return (await sent.finally(() => connection.closing.abort())).token;
      },
    };
    for (const [name, signUp] of Object.entries(signUps)) {
      const problem = (status: number, code: string) => ({ headers }: Response): Response => {
        const session = { "ankylo-session": headers.get("ankylo-session") ?? "" };
        return Response.json({ status, code }, { status, headers: session });
      };
      losses = [
        problem(504, "outcome_unknown"),
        () => new Response(null, { status: 502 }),
        problem(503, "no_leader"),
      ];
      const put = await run(["put", `t/${name}/a`, "1", "--token", await signUp()]);
      deepEqual([name, put.exitCode, losses], [name, 0, []]);
    }
  }, { accessToken: "root" });
});
