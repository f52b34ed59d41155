/**
 * Joins the modules of the dashboard into one, so that a browser has one request for them.
 *
 * Each module becomes a function that returns its exports, and stands after those that it imports. Only the forms
 * that the dashboard uses are known: `import { a, b } from "./x.js";`, and `export` before `const`, `function` or
 * `class`. No two modules import each other.
 *
 * @module
 */
const importForm = /^import (\{[\w\s,]+\}) from "(\.[^"]+)";$/gm;
const exportForm = /^export ((?:const|class|(?:async )?function\*?) (\w+))/gm;
const commentForm = /^\/\*\*[^]*?\*\/\n/gm;

/**
 * Returns one module that does what `entry` does. A module without a source stays an import.
 *
 * @param sources By their paths from the folder of `entry`, without any leading `../`.
 */
export function joinModules(sources: Readonly<Record<string, string>>, entry: string): string {
  const parts = new Map<string, string>();
  const add = (path: string): string => {
    const name = `$${path.replaceAll(/\W/g, "$")}`;
    if (!parts.has(path)) parts.set(path, partOf(path, name));
    return name;
  };
  const partOf = (path: string, name: string): string => {
    if (!(path in sources)) return `import * as ${name} from "./${path}";`;
    const exported: string[] = [];
    const body = sources[path]
      .replaceAll(commentForm, "")
      .replaceAll(importForm, (_line, names: string, target: string) => {
        const { pathname } = new URL(target, `file:///${path}`);
        return `const ${names} = ${add(pathname.slice(1))};`;
      })
      .replaceAll(exportForm, (_line, declaration: string, declared: string) => {
        exported.push(declared);
        return declaration;
      });
    return `// ${path}\nconst ${name} = (() => {\n${body}\nreturn { ${
      exported.join(", ")
    } };\n})();`;
  };
  add(entry);
  return [...parts.values()].join("\n");
}
