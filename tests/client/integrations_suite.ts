/**
 * The libraries that the manual names and that need no adapter. `integrations_test.ts` runs it.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { memory } from "../../client/memory.ts";
import { type Client, connect, keys } from "../../client/mod.ts";
import { codeOf } from "../support/manual_code.ts";
import { importPackage } from "./package_run.ts";

const { betterAuth } = await importPackage("better-auth@1.7.33/minimal");
const { memoryAdapter } = await importPackage("better-auth@1.7.33/adapters/memory");

/** Starts Better Auth with the manual's storage. Its requests go to its handler, without a socket. */
function startAuth(db: Client, rateLimit: object) {
  const code = codeOf("reference/client.md", "js ignore");
  const [recipe] = /^const secondaryStorage = .*?^};$/ms.exec(code) ?? [];
  const baseURL = "http://app.test";
  const mail = { token: "" };
  const auth = betterAuth({
    baseURL,
    secondaryStorage: new Function("db", `${recipe} return secondaryStorage;`)(db),
    secret: crypto.randomUUID(),
    database: memoryAdapter({ user: [], session: [], account: [], verification: [] }),
    emailAndPassword: {
      enabled: true,
      sendResetPassword: ({ token }: typeof mail) => void (mail.token = token),
      // The default hash takes seconds.
      password: {
        hash: (password: string) => password,
        verify: ({ hash, password }: Record<string, string>) => hash === password,
      },
    },
    rateLimit: { enabled: true, ...rateLimit },
    logger: { disabled: true },
    telemetry: { enabled: false },
  });
  const call = (path: string, { body, cookie = "" }: { body?: object; cookie?: string }) => {
    const headers = {
      "content-type": "application/json",
      "x-forwarded-for": "192.0.2.1",
      origin: baseURL,
      cookie,
    };
    const init = { method: body ? "POST" : "GET", headers, body: JSON.stringify(body) };
    return auth.handler(new Request(`${baseURL}/api/auth/${path}`, init)) as Promise<Response>;
  };
  return { call, mail };
}

Deno.test("Better Auth keeps a session, and accepts a reset token once", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const { call, mail } = startAuth(db, {});
  const user = { email: "ada@example.org", name: "Ada", password: "first password" };
  const signedUp = await call("sign-up/email", { body: user });
  const [cookie] = signedUp.headers.getSetCookie()[0].split(";");
  const sessionUser = async () => (await (await call("get-session", { cookie })).json())?.user.name;
  equal(await sessionUser(), "Ada");
  equal((await call("sign-out", { body: {}, cookie })).status, 200);
  equal(await sessionUser(), undefined);

  equal((await call("request-password-reset", { body: user })).status, 200);
  const body = { token: mail.token, newPassword: "second password" };
  const resets = await Promise.all([1, 2, 3].map(() => call("reset-password", { body })));
  deepEqual(resets.map(({ status }) => status).sort(), [200, 400, 400]);
  const signedIn = await call("sign-in/email", { body: { ...user, password: body.newPassword } });
  equal(signedIn.status, 200);
});

Deno.test("Better Auth limits concurrent requests exactly, with counters that expire", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const { call } = startAuth(db, { max: 2, window: 3_600 });
  const responses = await Promise.all([1, 2, 3, 4].map(() => call("get-session", {})));
  deepEqual(responses.map(({ status }) => status).sort(), [200, 200, 429, 429]);
  const [counter] = await db.list({ prefix: "auth/" }).toArray();
  ok(counter.expiresAt);
});

Deno.test("schemas of Zod and Valibot validate writes and reads", async () => {
  const { z } = await importPackage("zod@4.7.4");
  const v = await importPackage("valibot@1.6.0");
  const schemas = [
    z.object({ name: z.string(), role: z.string().default("reader") }),
    v.object({ name: v.string(), role: v.optional(v.string(), "reader") }),
  ];
  for (const schema of schemas) {
    await using db = connect("http://test", { fetch: memory() });
    const user = keys("user/", schema);
    await db.set(user("1"), { name: "Ada" });
    deepEqual(await db.get(user("1")), { name: "Ada", role: "reader" });
    await rejects(db.set(user("2"), { name: 2 }), { code: "invalid" });
    await db.set("user/3", { name: 3 });
    await rejects(db.get(user("3")), { code: "invalid" });
  }
});
