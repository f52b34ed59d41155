import { equal, throws } from "node:assert/strict";
import { readUnitConfig } from "../../../../server/cli/cluster/unit_data_directory.ts";
import type { ServerConfig } from "../../../../server/config/config.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

Deno.test("dataDir replaces the unit's directory, but never abandons data there", () =>
  withFolder(async (folder) => {
    const [unit, other, link] = ["unit", "other", "link"].map((name) => `${folder}/${name}`);
    const read = (dataDir?: string, { flags = {}, variables = {} } = {}): ServerConfig => {
      const all: Record<string, string> = {
        ANKYLO_DATA_DIR: unit,
        ANKYLO_DEFAULT_DATA_DIR: unit,
        ...variables,
      };
      const file = { path: "node.json", text: JSON.stringify({ dataDir }) };
      return readUnitConfig({ flags, file, environment: (name) => all[name] });
    };

    await Deno.mkdir(`${unit}/lost+found`, { recursive: true });
    equal(read().word("dataDir"), unit);
    equal(read(other).word("dataDir"), other);
    equal(read(other, { flags: { dataDir: unit } }).word("dataDir"), unit);
    equal(read(other, { variables: { ANKYLO_DATA_DIR: link } }).word("dataDir"), link);
    const olderUnit = { variables: { ANKYLO_DEFAULT_DATA_DIR: undefined } };
    equal(read(other, olderUnit).word("dataDir"), unit);

    await Deno.mkdir(`${unit}/groups`);
    throws(() => read(other), { code: "invalid_config", message: /data is in .*unit; .*other$/ });
    equal(read(other, { flags: { dataDir: unit } }).word("dataDir"), unit);
    await Deno.symlink(unit, link);
    equal(read(link).word("dataDir"), unit);

    await Deno.mkdir(`${other}/groups`, { recursive: true });
    throws(() => read(other), { code: "invalid_config", message: /has data too/ });
  }));
