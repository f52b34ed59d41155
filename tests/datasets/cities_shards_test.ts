import { equal, ok } from "node:assert/strict";
import { isSweep } from "../support/share.ts";
import { runCitiesOnShards } from "./cities_shards.ts";

Deno.test({
  name: "171,075 real places on placed shards survive a kill, a drain and a split",
  ignore: !isSweep,
  fn: async () => {
    const directory = Deno.makeTempDirSync({ prefix: "ankylo_cities_" });
    const { placeCount, listCount } = await runCitiesOnShards({ directory });
    equal(placeCount, 171_075);
    ok(listCount > 0, "lists were read beside the import");
  },
});
