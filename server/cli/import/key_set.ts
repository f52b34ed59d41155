/**
 * A set of keys in bounded memory. SQLite moves it to a temporary file that no crash leaves behind.
 * Most imports never query the set, so keys are appended in groups and indexed on demand.
 *
 * @module
 */
import { DatabaseSync } from "node:sqlite";

const groupSize = 500;

export class KeySet {
  readonly #database = new DatabaseSync(":memory:");
  readonly #recent = new Set<string>();
  readonly #statements;
  #isIndexed = true;

  constructor() {
    this.#database.exec(`PRAGMA temp_store = FILE; BEGIN; CREATE TEMP TABLE log (ids TEXT);
      CREATE TEMP TABLE keys (id TEXT PRIMARY KEY) WITHOUT ROWID`);
    this.#statements = {
      append: this.#database.prepare("INSERT INTO log VALUES (?)"),
      find: this.#database.prepare("SELECT 1 FROM keys WHERE id = ? ->> '$'"),
    };
  }

  add(id: string): void {
    if (this.#recent.add(id).size >= groupSize) this.#append();
  }

  has(id: string): boolean {
    if (this.#recent.has(id)) return true;
    this.#index();
    return this.#statements.find.get(JSON.stringify(id)) !== undefined;
  }

  count(): number {
    this.#append();
    this.#index();
    return Number(this.#database.prepare("SELECT count(*) n FROM keys").get()?.n);
  }

  close(): void {
    this.#database.close();
  }

  #append(): void {
    this.#statements.append.run(JSON.stringify([...this.#recent]));
    this.#recent.clear();
    this.#isIndexed = false;
  }

  #index(): void {
    if (this.#isIndexed) return;
    this.#database.exec(
      "INSERT OR IGNORE INTO keys SELECT value FROM log, json_each(ids); DELETE FROM log",
    );
    this.#isIndexed = true;
  }
}
