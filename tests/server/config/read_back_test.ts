/** Whatever Ankylo prints, it reads back. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { parseDuration as parseInClient } from "../../../client/core/time.ts";
import { openStore } from "../../../server/object_stores/open_store.ts";
import { localTimeText, readMoment } from "../../../server/cli/support/moment_argument.ts";
import { momentText } from "../../../server/cli/support/moment_text.ts";
import { ageText, sizeText } from "../../../server/cli/support/output.ts";
import * as options from "../../../server/cli/support/verb_options.ts";
import { formatValue, readConfig } from "../../../server/config/config.ts";
import { configFields } from "../../../server/config/fields.ts";
import { formatHostPort, parseHostPort, parseSize } from "../../../server/config/values.ts";
import * as dashboard from "../../../server/api/dashboard/core/words.js";
import { durationText, parseDurationMs } from "../../../server/formats/durations.ts";
import { moment, ttl } from "../../../server/formats/fields.ts";
import { ttlMsMax } from "../../../server/formats/limits.ts";
import { httpDate, timeText, versionstampText } from "../../../server/formats/times.ts";
import * as fc from "../../support/fast_check.ts";

/** Integers of every magnitude. */
const amount = fc.integer({ min: 0, max: 52 }).chain((bits) =>
  fc.integer({ min: 0, max: 2 ** bits })
);

Deno.test("printed durations and sizes are read back, to the precision that was printed", async () => {
  const isNear = (read: number | undefined, value: number, share: number) =>
    Math.abs((read ?? NaN) - value) <= value * share;
  await fc.assert(fc.property(amount, (value) => {
    equal(parseDurationMs(durationText(value)), value);
    equal(parseInClient(durationText(value)), value);
    equal(ageText(parseDurationMs(ageText(value)) ?? NaN), ageText(value));
    ok(isNear(parseDurationMs(dashboard.duration(value)), value, 0.25));
    ok(isNear(parseSize(sizeText(value)), value, 0.005));
    ok(isNear(parseSize(dashboard.bytes(value)), value, 0.05));
  }));
});

Deno.test("a TTL has its whole range in every unit, in the API, the CLI and the client", async () => {
  const units = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5, w: 6048e5 };
  for (const [unit, unitMs] of Object.entries(units)) {
    const max = Math.floor(ttlMsMax / unitMs);
    equal(ttl.parse(`${max + 1}${unit}`), undefined);
    await fc.assert(
      fc.property(fc.integer({ min: 1, max }), (count) => {
        equal(ttl.parse(count + unit), count * unitMs * 1_000);
        equal(ttl.parse(options.duration(count + unit)), count * unitMs * 1_000);
        for (const text of [count + unit, count / 8 + unit, `1w${count}ms`]) {
          equal(parseInClient(text), parseDurationMs(text));
        }
      }),
      { examples: [[1], [max]] },
    );
  }
});

Deno.test("printed times are read back by the API, --at and --to", async () => {
  await fc.assert(fc.property(fc.integer({ min: 1e15, max: 4e15 }), (version) => {
    const zoned = [timeText(version), versionstampText(version), localTimeText(version)];
    for (const text of zoned) equal(moment.parse(text), version);
    for (const text of [...zoned, momentText(timeText(version))]) {
      equal(moment.parse(options.moment(text)), version);
      deepEqual(readMoment(text, 0), { kind: "version", version });
    }
    const seconds = Math.floor(version / 1e6);
    equal(moment.parse(httpDate(seconds)), seconds * 1e6);
  }));
});

Deno.test("printed addresses and archive URLs are read back", async () => {
  await fc.assert(fc.property(fc.oneof(fc.ipV4(), fc.ipV6()), fc.nat(65_535), (host, port) => {
    deepEqual(parseHostPort(formatHostPort({ host, port })), { host, port });
  }));
  const access = { environment: () => undefined };
  await fc.assert(fc.property(fc.string({ unit: fc.constantFrom(..."a2ö %?#,+:") }), (name) => {
    const { target, url } = openStore(`/backup${name}`, access);
    equal(target, `file:///backup${name}`);
    equal(openStore(url, access).target, target);
  }));
});

Deno.test("printed settings are read back", async () => {
  const values = fc.tuple(
    ...configFields.map(({ name, bounds, default: byDefault }) =>
      bounds === undefined || name === "logSegmentSize"
        ? fc.constant(byDefault)
        : fc.integer({ min: bounds[0], max: bounds[1] })
    ),
  );
  await fc.assert(
    fc.property(values, (given) => {
      const flags = Object.fromEntries(
        configFields.map((field, at) => [field.name, formatValue(field, given[at]) || undefined]),
      );
      deepEqual(readConfig({ flags }).settings.map(({ value }) => value), given);
    }),
    { numRuns: 30 },
  );
});

Deno.test("the client and the server agree on durations of any terms, in any order", async () => {
  const count = fc.oneof(
    fc.integer({ min: 0, max: 99_999 }).map((one) => String(one / 100)),
    fc.constantFrom("0", "007", ".5", "0.0001", "1.", "1.2.3", "-1", "1e3", "", "9".repeat(17)),
  );
  const term = fc.tuple(count, fc.constantFrom("w", "d", "h", "m", "s", "ms"));
  await fc.assert(
    fc.property(fc.array(term, { maxLength: 4 }), (terms) => {
      const text = terms.flat().join("");
      equal(parseInClient(text), parseDurationMs(text) ?? NaN, text);
    }),
    { examples: [[[["1.", "s"]]], [[["9".repeat(17), "ms"]]]] },
  );
});
