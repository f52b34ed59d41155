import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { readConfig } from "../../../server/config/config.ts";
import { configFields } from "../../../server/config/fields.ts";
import {
  isSetting,
  settingBounds,
  settingChoices,
  settingDefault,
} from "../../../server/config/settings.ts";
import { readApiSettings } from "../../../server/config/readers.ts";

type Accepts<Method extends (name: never) => unknown, Name> = [Name] extends Parameters<Method>
  ? true
  : false;

Deno.test("ServerConfig has typed readers, which refuse a misspelled name or the wrong kind", () => {
  const config = readConfig({ flags: { watchesMax: 7, logFormat: "text", accessLog: true } });
  const values: [number, "json" | "text", boolean] = [
    config.number("watchesMax"),
    config.word("logFormat"),
    config.isOn("accessLog"),
  ];
  deepEqual(values, [7, "text", true]);
  // The type checker verifies these.
  true satisfies Accepts<typeof config.number<"retention">, "retention">;
  false satisfies Accepts<typeof config.number<"watchMax">, "watchMax">;
  false satisfies Accepts<typeof config.number<"dataDir">, "dataDir">;
  false satisfies Accepts<typeof config.number<"accessLog">, "accessLog">;
  false satisfies Accepts<typeof config.isOn<"audit">, "audit">;
  false satisfies Accepts<typeof config.text<"datadir">, "datadir">;
  false satisfies Accepts<typeof config.word<"datadir">, "datadir">;
  false satisfies Accepts<typeof config.source<"datadir">, "datadir">;
});

Deno.test("ServerConfig accepts a computed name, and checks it at run time", () => {
  const config = readConfig({ flags: { watchesMax: 7 } });
  const read = (name: string): number => config.number(name);
  equal(read("watchesMax"), 7);
  throws(() => read("watchMax"), TypeError);
});

Deno.test("settingDefault(), settingBounds() and settingChoices() agree with readConfig()", () => {
  equal(settingDefault("watchesMax"), readConfig({}).number("watchesMax"));
  const [min, max] = settingBounds("watchesMax");
  for (const watchesMax of [min, max]) {
    equal(readConfig({ flags: { watchesMax } }).number("watchesMax"), watchesMax);
  }
  for (const watchesMax of [min - 1, max + 1]) {
    throws(() => readConfig({ flags: { watchesMax } }), { code: "invalid_config" });
  }
  ok(settingChoices("audit").includes(settingDefault("audit")));
});

Deno.test("settingChoices() keeps the order of the audit levels, whose index peers exchange", () => {
  deepEqual(settingChoices("audit"), ["off", "admin", "writes", "all"]);
});

Deno.test("isSetting() matches only the named fields", () => {
  const fields = configFields.filter((field) => isSetting(field, "zone", "name"));
  deepEqual(fields.map(({ name }) => name), ["name", "zone"]);
});

Deno.test("readApiSettings() returns the given values, and otherwise the defaults", () => {
  const config = readConfig({ flags: { streamIdle: "7s", accessLog: true, zone: "east" } });
  const defaults = readApiSettings();
  equal(defaults.zone, "");
  deepEqual(readApiSettings(config), {
    ...defaults,
    streamIdleMs: 7_000,
    isAccessLogged: true,
    zone: "east",
  });
});
