import { deepEqual, equal, match, throws } from "node:assert/strict";
import { readArchives } from "../../../server/config/archive_settings.ts";
import { readConfig } from "../../../server/config/config.ts";
import { defaultPolicy } from "../../../server/node/defaults.ts";

const read = (flags: Record<string, unknown>) => readArchives(readConfig({ flags }));
/** A Wednesday, by the clock of this machine. */
const wednesdayMs = new Date(2026, 11, 23, 12).getTime();
const dayMs = 86_400_000;

Deno.test("readArchives() leaves out defaults, but not a flag that has the default's value", () => {
  const [{ url, everyMs, backlogBytesMax, flags }] = read({ archive: "file:///backup" });
  deepEqual([url, everyMs, backlogBytesMax, flags], ["file:///backup", 1_000, 8 * 2 ** 30, {}]);
  deepEqual(read({ archive: "file:a", backupKeep: "30d" })[0].flags, { keepMs: 30 * dayMs });
  deepEqual(read({}), []);
});

Deno.test("the default policy takes a full backup on Sundays, and an incremental one daily", () => {
  const [{ nextTime }] = read({ archive: "file:///backup" });
  equal(nextTime?.(defaultPolicy.full, wednesdayMs), new Date(2026, 11, 27, 3).getTime());
  equal(nextTime?.(defaultPolicy.incremental, wednesdayMs), new Date(2026, 11, 24, 3).getTime());
});

Deno.test("readArchives() takes the policy of one archive from its URL, and leaves the rest there", () => {
  const other = "s3://shop/b?region=eu-1&keep=365d&keep_full=12&full=0+4+1+*+*&incremental=never";
  const [first, second] = read({ archive: ["file:///backup", other], backupKeep: "7d" });
  deepEqual([first.flags, first.urlParameters], [{ keepMs: 7 * dayMs }, {}]);
  equal(second.url, "s3://shop/b?region=eu-1");
  deepEqual(second.urlParameters, {
    keepMs: 365 * dayMs,
    keepFullCount: 12,
    full: "0 4 1 * *",
    incremental: "never",
  });
});

Deno.test("readArchives() keeps the commas of a cron list in a URL", () => {
  const archives = read({
    archive: "s3://a?incremental=0+3,15+*+*+MON,WED&endpoint=http://s,file:b?full=0+0+29+2+*",
  });
  deepEqual(archives.map(({ url }) => url), ["s3://a?endpoint=http%3A%2F%2Fs", "file:b"]);
  equal(archives[0].urlParameters?.incremental, "0 3,15 * * MON,WED");
});

const wrong: readonly (readonly [Record<string, unknown>, RegExp])[] = [
  [
    { archive: "~/backup" },
    /^Cannot use archive=~\/backup \(flag --archive\): expected file:\/\/\/PATH/,
  ],
  [{ archive: "s3://a?region=b,gs://backup" }, /expected file:/],
  [{ archive: "ftp://a/b" }, /expected file:\/\/\/PATH or s3:/],
  [{ archive: "https://me:hidden@a/b?key=hidden" }, /^Cannot use archive=https:\/\/a\/b \(/],
  [
    { backupFull: "weekly" },
    /^Cannot use backupFull=weekly .*: weekly is not a cron expression such as/,
  ],
  [
    { archive: "file:///a?drill=1+2" },
    /^Cannot use archive=.*: 1 2 is not a cron expression such as/,
  ],
  [{ archive: "file:///a?keep_full=0" }, /^Cannot use archive=.*: keep_full=0 is not a number/],
  [
    { archive: "file:///a?keep=long" },
    /^Cannot use archive=.*: keep=long is not a duration such as 30d/,
  ],
];
for (const [flags, message] of wrong) {
  Deno.test(`readArchives() refuses ${JSON.stringify(flags)}`, () => {
    throws(() => read(flags), (error: Error) => {
      match(error.message, message);
      return error.name === "ConfigError";
    });
  });
}
