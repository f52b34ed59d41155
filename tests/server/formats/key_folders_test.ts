import { deepEqual } from "node:assert/strict";
import { folderEnds } from "../../../server/formats/key_folders.js";

/** Keys with a bar after each folder. */
const examples = [
  "session:|abc",
  "app/|user:|42:|cart",
  "a/|b:|c/|/|",
  "users:|:1",
  ":1:|views:|home",
  "log/|2027-01-09T13:00:00",
  "log/|2027-01-09 13:00",
  "log/|2027/|01/|09/|13:00:00",
  "log:|2027-01-09T13:00:00.123Z:|node1",
  "log:|2027-01-09T13:00:00.5+01:00:|node1",
  "log/|20270109T13:00-05:00/|x",
  "hits:|2027-01-09:|13:|home",
  "cache:|https://example.com:8443/|a/|b",
  "http://[::1]:80/|",
  "db:|redis:|//user:secret@host:6379/|0",
];

Deno.test("folderEnds() splits at slashes and colons, except in URLs and timestamps", () => {
  for (const example of examples) {
    const key = example.replaceAll("|", ""), ends = [...folderEnds(key)];
    deepEqual([0, ...ends].map((start, at) => key.slice(start, ends[at])), example.split("|"));
  }
});

Deno.test("folderEnds() does not depend on the text after a separator", () => {
  const pieces = [":", "/", "a", "http", "2027-01-09T13", "00", "+01"];
  let keys = [""];
  for (let length = 0; length < 5; length++) {
    keys = keys.flatMap((key) => pieces.map((piece) => key + piece));
    for (const key of keys) {
      const before = [...folderEnds(key)].filter((end) => end < key.length);
      deepEqual([...folderEnds(key.slice(0, -1))], before, key);
    }
  }
});
