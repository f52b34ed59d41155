// Usage: node node.mjs [URL]. Needs Node.js 26.
import { argv, env, stdout } from "node:process";
import { run } from "./fetch.mjs";

await run({
  url: argv[2] ?? "http://127.0.0.1:4512",
  token: env.ANKYLO_TOKEN,
  name: "node",
  print: (line) => stdout.write(`${line}\n`),
});
