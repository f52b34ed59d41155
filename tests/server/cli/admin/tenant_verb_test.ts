import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { connect } from "../../../../client/mod.ts";
import { type CliOutcome, type GivenIo, withNode } from "../harness.ts";

interface Operator {
  readonly url: string;
  /** Runs a command line, as root unless it names a token. */
  ankylo(line: string, given?: GivenIo): Promise<CliOutcome>;
  /** Runs command lines that must succeed, and returns the output of the last. */
  must(...lines: string[]): Promise<string>;
  /** Returns the secret of a new token. */
  issue(line: string): Promise<string>;
}

function withOperator(test: (operator: Operator) => Promise<void>): Promise<void> {
  return withNode(async (run, { url }) => {
    const ankylo = (line: string, given?: GivenIo): Promise<CliOutcome> =>
      run([...line.split(" "), ...line.includes("--token") ? [] : ["--token", "root"]], given);
    const must = async (...lines: string[]): Promise<string> => {
      let output = "";
      for (const line of lines) {
        const { exitCode, stdout, stderr } = await ankylo(line);
        equal(exitCode, 0, `${line}: ${stderr}`);
        output = stdout;
      }
      return output;
    };
    const issue = async (line: string): Promise<string> =>
      JSON.parse(await must(`token create ${line} -o json`)).token;
    await test({ url, ankylo, must, issue });
  }, { accessToken: "root" });
}

Deno.test("tenant remove deletes a tenant's keys, jobs, tokens, leases and rules, and no neighbor's", () =>
  withOperator(async ({ url, ankylo, must, issue }) => {
    await issue("support --read t/a/ --read t/ab/");
    const secrets = new Map<string, string>();
    for (const name of ["a", "ab"]) {
      const token = await issue(`${name} --admin t/${name}/`);
      secrets.set(name, token);
      await issue(`${name}-worker --write t/${name}/mail/ --token ${token}`);
      await must(
        `index create t/${name}/user/ mail --unique`,
        `quota set t/${name}/ 1GiB`,
        `retention set t/${name}/audit/ 30d`,
        `partition set t/${name}/log/ --by day`,
        `conflicts policy t/${name}/doc/ merge`,
        `put t/${name}/user/1 1 --token ${token}`,
        `queue add t/${name}/mail hello --token ${token}`,
        `lease grant 1h --token ${token}`,
      );
    }
    const tenant = async (prefix: string) => {
      const headers = { authorization: "Bearer root" };
      return await (await fetch(`${url}/v1/admin/tenant?prefix=${prefix}`, { headers })).json();
    };
    const neighbor = await tenant("t/ab/");
    await using root = connect(url, { token: "root" });
    const neighborCount = await root.count({ prefix: "t/ab/" });

    match((await ankylo("tenant remove t/a/")).stderr, /use --yes/);
    const asked = await ankylo("tenant remove t/a/", { isTerminal: true, answer: false });
    match(asked.stderr, /token a-worker will be revoked\n.*t\/a\/user\/.*cancelled/s);
    ok(await root.count({ prefix: "t/a/" }) > 0);

    const { stdout, stderr } = await ankylo("tenant remove t/a/ --yes -o json");
    const removed = JSON.parse(stdout);
    deepEqual(removed.tokens.map(({ name }: { name: string }) => name).sort(), ["a", "a-worker"]);
    deepEqual(
      removed.rules.map(({ kind }: { kind: string }) => kind),
      ["index", "quota", "retention", "partition", "conflictPolicy"],
    );
    match(stderr, /keep their access to the prefix: support\n/);
    equal(await root.count({ prefix: "t/a/" }), 0);
    match((await ankylo(`put t/a/late 1 --token ${secrets.get("a")}`)).stderr, /unauthorized/);
    const { tokens, rules } = await tenant("t/a/");
    deepEqual([tokens, rules], [[], []]);
    equal(removed.leaseCount, 1);
    equal((await must("lease list -o json")).match(/"ttlMs"/g)?.length, 1);

    deepEqual(await tenant("t/ab/"), neighbor);
    equal(await root.count({ prefix: "t/ab/" }), neighborCount);
    match(await must("tenant remove t/a/ --yes"), /^dropped t\/a\/ at \w+\n$/);
  }));

Deno.test("tenant remove --erase exits with 3 while something keeps the tenant's data, and else with 0", () =>
  withOperator(async ({ ankylo, must, issue }) => {
    await must("put t/a/1 secret", "put t/b/1 old", "put t/b/1 new", "tenant remove t/a/ --yes");
    match(await must("history t/a/1 --values"), /secret/);
    const admin = await issue("admin --admin t/");
    match((await ankylo(`tenant remove t/a/ --erase --yes --token ${admin}`)).stderr, /forbidden/);
    const { exitCode, stdout, stderr } = await ankylo("tenant remove t/a/ --erase --yes");
    equal(exitCode, 3);
    match(stdout, /remains: changeLog \(\S+\): the change log names the keys/);
    match(stderr, /erasure_incomplete/);
    doesNotMatch((await ankylo("history t/a/1 --values")).stdout, /secret/);
    match(await must("history t/b/1 --values"), /old/);
    await must("put t/a/1 successor");
    const [, next] = /run: ankylo (tenant erase t\/a\/ \w+)/.exec(stderr) ?? [];
    match((await ankylo(`${next} --yes`)).stdout, /remains: changeLog/);
    match(await must("get t/a/1"), /successor/);
    match(await must("tenant remove t/c/ --erase --yes"), /erased from all nodes\n$/);

    // The audit log records the key of a refused request.
    await ankylo(`get t/c/1 --token ${await issue("other --read t/b/")}`);
    await must("audit verify");
    match((await ankylo("tenant remove t/c/ --erase --yes")).stdout, /remains: auditLog/);
  }));

Deno.test("tenant remove refuses a prefix that is not one tenant", () =>
  withOperator(async ({ ankylo, must }) => {
    await must("put t/a/1 1", "partition set t/ --by segment", "retention set app/t/*/log/ 9d");
    await must("quota set org/*/ 1GiB");
    const refusals = {
      "": /empty/,
      "t/a": /end it with/,
      "t/*/": /pattern/,
      "t/": /partition rule on .*t\/.* divides it/,
      "app/t/": /retention rule on/,
      "org/": /quota rule on/,
      "app/": /retention rule on/,
    };
    for (const [prefix, reason] of Object.entries(refusals)) {
      const { exitCode, stderr } = await ankylo(`tenant remove ${prefix} --yes`);
      ok(exitCode > 0, prefix);
      match(stderr, reason);
    }
    await must("get t/a/1");
    // Inside a declared tenant, a partitioning rule is the tenant's own.
    await must("partition set t/a/ --by day", "tenant remove t/a/ --yes");
  }));

Deno.test("only an administrator of the prefix above the tenants removes one", () =>
  withOperator(async ({ ankylo, must, issue }) => {
    await must("put t/a/user/1 1", "partition set t/ --by segment", "quota set t/a/user/ 1GiB");
    await must("retention set t/held/ 30d");
    const refused = {
      "own --admin t/a/": ["t/a/", "t/a/user/"],
      "partial --admin t/a --partial": ["t/a/"],
      "neighbor --admin t/b/": ["t/a/"],
      "writer --write t/": ["t/a/"],
    };
    const admin = await issue("admin --admin t/");
    const attempts = [[admin, "t/held/"], [admin, "t/"]];
    for (const [line, prefixes] of Object.entries(refused)) {
      const token = await issue(line);
      attempts.push(...prefixes.map((prefix) => [token, prefix]));
    }
    for (const [token, prefix] of attempts) {
      match((await ankylo(`tenant remove ${prefix} --yes --token ${token}`)).stderr, /forbidden/);
    }
    await must("get t/a/user/1");

    await issue("foreign --read t/a/ --read billing/");
    const { stdout, stderr } = await ankylo(`tenant remove t/a/ --yes --token ${admin}`);
    match(stdout, /^token own revoked\nquota on t\/a\/user\/ removed\ndropped/);
    match(stderr, /prefix: 1 that this token does not administer/);
  }));

Deno.test("a limited administrator removes only a tenant that a rule declares", () =>
  withOperator(async ({ ankylo, must, issue }) => {
    await must("quota set t/a/user/ 1GiB", "index create t/a/user/ mail --unique");
    const [own, admin] = [await issue("own --admin t/a/"), await issue("admin --admin t/")];
    const remove = async (prefix: string, token: string): Promise<string> =>
      (await ankylo(`tenant remove ${prefix} --yes --token ${token}`)).stderr;
    match(await remove("t/a/user/", own), /forbidden/);
    match(await remove("t/a/", admin), /forbidden/);
    await must("quota set t/*/ 1GiB");
    match(await remove("t/a/user/", admin), /forbidden/);
    match(await must(`tenant remove t/a/ --yes --token ${admin}`), /index on.*\nquota on/);
  }));

Deno.test("tenant remove keeps an index on a pattern, frees its values, and drops the tenant's own", () =>
  withOperator(async ({ ankylo, must }) => {
    const put = (key: string): string => `put ${key} {"mail":1} -t json`;
    await must("index create t/*/user/ mail --unique", "index create t/a/*/doc/ title");
    await must(put("t/a/user/1"), put("t/b/user/1"));
    match((await ankylo("tenant remove t/ --yes")).stderr, /index rule on .*t\/\*\/user\//);
    await must("tenant remove t/a/ --yes", put("t/a/user/2"));
    match((await ankylo(put("t/b/user/2"))).stderr, /not_unique/);
    const { indexes } = JSON.parse(await must("index list -o json"));
    deepEqual(indexes.map(({ prefix }: { prefix: string }) => prefix), ["t/*/user/"]);
  }));
