import { deepEqual, equal, throws } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { pathOfUrl, urlOfPath } from "../../../server/config/file_urls.ts";

const names = ["a", "a b", "a ", "a\tb", "é", "50%", "%41", "a?b", "a#b", "a,b", "a|b"];

Deno.test("a path survives its URL", () => {
  for (const name of [...names, "a\\b", "c:", "c|"]) {
    equal(pathOfUrl(urlOfPath(`/${name}`), "/srv"), `/${name}`);
    equal(pathOfUrl(urlOfPath(name), "/srv"), `/srv/${name}`);
  }
});

// On Linux, Deno's fileURLToPath ignores the option `windows`.
Deno.test("on Node.js, a Windows path survives its URL, and its target opens it", () => {
  const paths = names.flatMap((
    name,
  ) => [`D:\\${name}`, `\\\\server\\share\\${name}`, `..\\${name}`]);
  const program = `
    const { pathOfUrl, targetOfPath, urlOfPath } = await import(process.argv[1]);
    const [paths, directory] = JSON.parse(process.argv[2]);
    const urls = [...paths.map((path) => urlOfPath(path, true)), targetOfPath(directory)];
    console.log(JSON.stringify(urls.map((url) => pathOfUrl(url, directory, true))));`;
  const module = import.meta.resolve("../../../server/config/file_urls.ts");
  const input = JSON.stringify([paths, "C:\\work\\an archive"]);
  const output = execFileSync("node", ["--input-type=module", "-e", program, module, input]);
  deepEqual(JSON.parse(String(output)), [
    ...paths.map((path) => path.replace("..", "C:\\work")),
    "C:\\work\\an archive",
  ]);
});

Deno.test("a URL that was typed without escapes names the same directory as its text", () => {
  for (const path of ["/a b ", "/a\\b", "/c|/x", "/é", "/a\tb"]) {
    equal(pathOfUrl(`file://${path}`, "/srv"), path);
  }
  equal(pathOfUrl("file:///a%2Fb//c/", "/srv"), "/a/b/c");
  equal(pathOfUrl("file:x", "/"), "/x");
  throws(() => pathOfUrl("file:///50%", "/srv"), URIError);
});
