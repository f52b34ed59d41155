import { equal, ok } from "node:assert/strict";
import { expiryOfWrite, viewOf } from "../../../sharding/shard/conflicts/view.ts";
import { meet, settingsOf, Site, textOf } from "../../sharding/shard/conflicts/fixture.ts";

const minuteMicros = 60_000_000;
const ttlMicros = 60 * minuteMicros;
const touch = { kind: "sum", delta: undefined } as const;
const steps = [0, 1].flatMap((place) =>
  (["add", "add with a TTL", "touch", "receive"] as const).map((kind) => ({ place, kind }))
);

// Guarantee: REP-2
Deno.test("links: a counter with a sliding TTL keeps every increment until it expires", () => {
  const histories = steps.flatMap((first) =>
    steps.flatMap((second) => steps.map((third) => [first, second, third]))
  );
  for (const history of histories) {
    const clock = { now: 1e15 };
    const sites = [1, 2].map((id) => new Site({ ...settingsOf(id), mergeRules: "shared" }, clock));
    let total = 1;
    sites[0].add(total, { expiry: clock.now + ttlMicros });
    meet(...sites);
    for (const { place, kind } of history) {
      clock.now += 10 * minuteMicros;
      const [site, expiry] = [sites[place], clock.now + ttlMicros];
      if (kind === "receive") site.hear(sites[1 - place]);
      else if (kind === "touch") site.put(site.text, { expiry, intent: touch });
      else {
        site.add(1, kind === "add" ? {} : { expiry });
        total++;
      }
    }
    meet(...sites);
    for (const { record, links } of sites) {
      ok(record.shown);
      const end = expiryOfWrite({ envelope: record.shown.bytes });
      const textAt = (time: number) => textOf(viewOf(record.writes, time, links).envelope);
      equal(textAt(end - 1), String(total), JSON.stringify(history));
      equal(textAt(end), undefined, JSON.stringify(history));
    }
  }
});
