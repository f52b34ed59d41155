import { deepEqual, fail } from "node:assert/strict";
import { cachedCredentials } from "../../../server/object_stores/credential_cache.ts";
import { CredentialWatch } from "../../../server/object_stores/credential_watch.ts";
import {
  credentialFigures,
  credentialProblems,
} from "../../../server/api/routes/monitoring/overview_credentials.ts";

const keys = { accessKeyId: "a", secretAccessKey: "b" };
const hourMs = 3_600_000;

/** Uses credentials once a minute, and returns the minutes in which they were a problem. */
async function troubledMinutes(
  open: (watch: CredentialWatch, nowMs: () => number) => () => Promise<unknown>,
  { usedMinutes = 59 } = {},
): Promise<number[]> {
  const watch = new CredentialWatch();
  const found: number[] = [];
  let minute = 0;
  const get = open(watch, () => minute * 60_000);
  for (; minute < 60; minute++) {
    if (minute <= usedMinutes) await get();
    const credentials = credentialFigures(watch.inUse(minute * 60_000));
    const problems = credentialProblems({ told: new Map([["node1", { credentials }]]) });
    if (problems.some(({ code }) => code === "archive_credentials_expiring")) found.push(minute);
  }
  return found;
}

const provided =
  (endMs: (nowMs: number) => number) => (watch: CredentialWatch, nowMs: () => number) =>
    cachedCredentials(
      () => Promise.try(() => ({ ...keys, expiration: new Date(endMs(nowMs())) })),
      nowMs,
      watch.observer(nowMs),
    );

Deno.test("Bucket credentials are a problem once their renewal fails or brings nothing new", async () => {
  deepEqual(await troubledMinutes(provided((nowMs) => nowMs + hourMs / 4)), []);
  deepEqual(await troubledMinutes(provided(() => hourMs)), [56, 57, 58, 59]);
  const failing = provided((nowMs) => nowMs === 0 ? hourMs : fail("STS is down"));
  deepEqual(await troubledMinutes(failing), [55, 56, 57, 58, 59]);
});

Deno.test("A session token from the environment is a problem in its last quarter, while it is used", async () => {
  const fixed = (watch: CredentialWatch, nowMs: () => number) => watch.fixed(keys, hourMs, nowMs);
  deepEqual(await troubledMinutes(fixed, { usedMinutes: 46 }), [45, 46, 47, 48]);
});
