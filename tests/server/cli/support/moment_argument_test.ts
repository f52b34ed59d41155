import { deepEqual, equal, match, throws } from "node:assert/strict";
import {
  localTimeText,
  readMoment,
  withLocalTimes,
} from "../../../../server/cli/support/moment_argument.ts";

const now = new Date(2026, 11, 23, 15, 30).getTime();
const at = (...parts: [number, number, number, number, number, number?]) => ({
  kind: "version",
  version: new Date(...parts).getTime() * 1_000,
});

Deno.test("readMoment() takes times of this machine's zone, of today unless a day is given", () => {
  deepEqual(readMoment("14:05", now), at(2026, 11, 23, 14, 5));
  deepEqual(readMoment("today 9:07", now), at(2026, 11, 23, 9, 7));
  deepEqual(readMoment("yesterday 18:05:07", now), at(2026, 11, 22, 18, 5, 7));
  deepEqual(readMoment("2026-12-03 14:05", now), at(2026, 11, 3, 14, 5));
  const { version } = at(2026, 11, 3, 14, 5);
  deepEqual(readMoment("2026-12-03T14:05:00.25", now), {
    kind: "version",
    version: version + 250_000,
  });
});

Deno.test("readMoment() takes times with an offset, versionstamps, restore points and latest", () => {
  const version = Date.UTC(2026, 11, 3, 14, 5) * 1_000;
  deepEqual(readMoment("2026-12-03T15:05:00+01:00", now), { kind: "version", version });
  const stamp = `${version.toString(16).padStart(16, "0")}0000`;
  deepEqual(readMoment(stamp, now), { kind: "version", version });
  deepEqual(readMoment("before-upgrade", now), { kind: "point", name: "before-upgrade" });
  deepEqual(readMoment("latest", now), { kind: "latest" });
});

Deno.test("readMoment() refuses what is to come, what is no time here, and what is none at all", () => {
  throws(() => readMoment("16:00", now), { message: /did you mean "yesterday 16:00"/ });
  for (const text of ["25:00", "2026-02-30 10:00", "2026-13-01 10:00", "12:61"]) {
    throws(() => readMoment(text, now), { code: "invalid_usage" });
  }
  for (const text of ["", "half past two", "a/b", "-x"]) {
    throws(() => readMoment(text, now), { code: "invalid_usage" });
  }
});

Deno.test("withLocalTimes() shows versions as times, and leaves the names of objects alone", () => {
  const time = localTimeText(Date.UTC(2026, 11, 3, 14, 5, 7) * 1_000 + 123_456);
  const name = "past/log/20261203T140507.123456-20261203T140000.000000.sst";
  equal(
    withLocalTimes(`it leads to 20261203T140507.123456; left out: ${name}`),
    `it leads to ${time}; left out: ${name}`,
  );
});

Deno.test("localTimeText() is read back as the same moment", () => {
  for (const micros of [0, 1, 250_000]) {
    const version = at(2026, 11, 3, 14, 5).version + micros;
    const text = localTimeText(version);
    match(text, /^2026-12-03 14:05:00(\.\d{6})? [+-]\d\d:\d\d$/);
    const again = readMoment(text, now);
    equal(again.kind === "version" && again.version, version);
  }
});

Deno.test("readMoment() reads every form in which a time is printed", () => {
  const version = Date.UTC(2026, 11, 3, 14, 5) * 1_000;
  const forms = [
    "2026-12-03 10:35:00 -03:30",
    "2026-12-03T14:05Z",
    "20261203T140500.000000",
    "2026-12-03T14:05:00.000000999Z",
  ];
  for (const text of forms) deepEqual(readMoment(text, now), { kind: "version", version }, text);
  throws(() => readMoment("2026-02-30 10:00:00 +01:00", now), { code: "invalid_usage" });
});

Deno.test("readMoment() refuses a local time that occurs twice, and such a time is printed with its offset", async () => {
  const source = (name: string) =>
    JSON.stringify(import.meta.resolve(`../../../../server/cli/support/${name}.ts`));
  const script = `
    import { readMoment } from ${source("moment_argument")};
    import { momentText } from ${source("moment_text")};
    for (const time of ["01:59", "02:30", "03:00"]) {
      try { readMoment("2026-10-25 " + time, 0); } catch ({ message }) { console.log(message.split("; ")[1]); }
    }
    for (const hour of [0, 1, 2]) console.log(momentText("2026-10-25T0" + hour + ":30:00Z"));`;
  // The time zone is global to a process.
  const options = { args: ["eval", script], env: { TZ: "Europe/Berlin" } };
  const { stdout } = await new Deno.Command(Deno.execPath(), options).output();
  const [first, second] = ["2026-10-25 02:30:00 +02:00", "2026-10-25 02:30:00 +01:00"];
  deepEqual(new TextDecoder().decode(stdout).trim().split("\n"), [
    `use "${first}" or "${second}"`,
    first,
    second,
    "2026-10-25 03:30:00",
  ]);
});

Deno.test("readMoment() reads a day as its start, and an age", () => {
  for (const name of ["2026-12-22", "Yesterday"]) {
    deepEqual(readMoment(name, now), { ...at(2026, 11, 22, 0, 0), name });
  }
  deepEqual(readMoment("10 minutes ago", now), at(2026, 11, 23, 15, 20));
  equal(readMoment("2026-02-30", now).kind, "point");
  throws(() => readMoment("01/02/2026", now), { message: /day and month/ });
});
