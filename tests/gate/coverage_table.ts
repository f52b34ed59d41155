/**
 * Sums an LCOV report by source folder.
 *
 * @module
 */
import { relative } from "node:path";

/** The server is listed by its subfolders as well. */
const folderPatterns: readonly RegExp[] = [
  /^(client|consensus|server|sharding|storage)(?=\/)/,
  /^server\/(?:(?:api|requests|transport)\/)?\w+(?=\/)/,
];

/** Returns a Markdown table of the branches and lines that ran. @param root The project's directory. */
export function coverageTable(lcov: string, root: string): string {
  const recordsByFolder = new Map<string, string[]>();
  for (const record of lcov.split("end_of_record")) {
    const path = relative(root, /^SF:(.+)$/m.exec(record)?.[1] ?? root);
    for (const pattern of folderPatterns) {
      const folder = pattern.exec(path)?.[0];
      if (folder !== undefined) recordsByFolder.getOrInsert(folder, []).push(record);
    }
  }
  const rows = [...recordsByFolder].sort(([a], [b]) => a < b ? -1 : 1).map(([folder, records]) => {
    const [branches, branchesHit, lines, linesHit] = ["BRF", "BRH", "LF", "LH"]
      .map((field) => sumOf(records, field));
    return [folder, branches, percent(branchesHit, branches), percent(linesHit, lines)];
  });
  const head = ["Folder", "Branches", "Branches run", "Lines run"];
  return [head, head.map(() => "---"), ...rows].map((row) => `| ${row.join(" | ")} |`).join("\n");
}

function sumOf(records: readonly string[], field: string): number {
  const pattern = new RegExp(`^${field}:(\\d+)$`, "m");
  return records.reduce((sum, record) => sum + Number(pattern.exec(record)?.[1] ?? 0), 0);
}

function percent(part: number, whole: number): string {
  return whole === 0 ? "" : `${(100 * part / whole).toFixed(1)}%`;
}
