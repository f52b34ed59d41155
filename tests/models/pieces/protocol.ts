/**
 * A model of the pipelined pieces of a split or merge (`sharding/resharding/piece_feed.ts`, and `take` in
 * `sharding/shard/commands/reshard.ts`), explored exhaustively. `scenarios.ts` has the scenarios and mutants.
 *
 * A feed sends one entry in each piece, and then `complete`. Pieces and responses overtake each other, and the target
 * may apply a second copy of a piece at any later time. An attempt may be given up with pieces in flight. The next one
 * opens the target with a higher number, and continues at the place that the target has recorded.
 *
 * Properties:
 * - The target applies the entries in order, each once, and is whole only with all of them.
 * - The current feed reports success only if the target is whole.
 * - No piece is refused twice, so reordering alone never fails an attempt, and every run ends.
 *
 * Omitted: Raft, several targets and rounds, pieces that end within a key, and the size of the window, which is
 * constant here. A feed that was given up may take its pieces for applied: `../resharding/` shows that it cannot end
 * the job.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";
import { type Mistake, type Scenario, violations } from "./scenarios.ts";

/** Of one attempt. */
const numberCountMax = 10;

interface Piece {
  readonly number: number;
  /** The entry. One past the last stands for `complete`. */
  readonly entry: number;
}

interface Delivery extends Piece {
  /** `applied` and `refused` are responses that the feed has not acted on. */
  phase: "sent" | "applied" | "refused";
  isResent: boolean;
}

interface State {
  target: { pieceCount: number; entryCount: number; isWhole: boolean };
  attempt: number;
  phase: "opening" | "opened" | "feeding" | "done";
  /** The number and the entry of the next piece. */
  next: Piece;
  /** Oldest first. */
  inFlight: Delivery[];
  /** Second copies, and pieces of earlier attempts. Nobody waits for their responses. */
  strays: Piece[];
  copyCount: number;
}

/** Returns the model of a scenario, perhaps with a mistake. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  return {
    initial: {
      target: { pieceCount: 0, entryCount: 0, isWhole: false },
      attempt: 1,
      phase: "opening",
      next: { number: 0, entry: 0 },
      inFlight: [],
      strays: [],
      copyCount: 0,
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => new Steps(state, { scenario, mistake }).all(),
    isFinished: ({ phase }) => phase === "done",
    judge: ({ target }) => target.isWhole ? undefined : violations.notWhole,
  };
}

/** The steps out of one state. */
class Steps {
  readonly #state: State;
  readonly #scenario: Scenario;
  readonly #mistake: Mistake | undefined;
  readonly #steps: Step<State>[] = [];

  constructor(state: State, given: { readonly scenario: Scenario; readonly mistake?: Mistake }) {
    this.#state = state;
    this.#scenario = given.scenario;
    this.#mistake = given.mistake;
  }

  all(): Step<State>[] {
    const { phase, inFlight } = this.#state;
    if (phase === "opening" || phase === "opened") this.#open();
    if (phase === "feeding") this.#send();
    for (const place of inFlight.keys()) this.#deliver(place);
    const dueCount = this.#steps.length;
    this.#faults();
    return this.#steps.map((step, place) => ({ ...step, isChance: place >= dueCount }));
  }

  /** @param change Returns a violation, if there is one. */
  #add(label: string, change: (next: State) => string | void): void {
    const { target, inFlight, strays } = this.#state;
    const state = {
      ...this.#state,
      target: { ...target },
      inFlight: inFlight.map((delivery) => ({ ...delivery })),
      strays: [...strays],
    };
    const violation = change(state) ?? undefined;
    state.strays.sort((left, right) => left.number - right.number);
    this.#steps.push({ label, state, violation });
  }

  #open(): void {
    const mistake = this.#mistake;
    const { phase, attempt, target, next: planned } = this.#state;
    if (phase === "opened") {
      return this.#add("the feed reads the target's place", (next) => {
        next.phase = "feeding";
        if (mistake === "place_before_open" || mistake === "place_of_feed") return;
        next.next = { ...planned, entry: target.entryCount };
      });
    }
    this.#add(`attempt ${attempt} opens the target`, (next) => {
      // The real attempt fails here, and the job gets a new target.
      if (target.isWhole) return void (next.phase = "done");
      const number = mistake === "no_fence" ? target.pieceCount : attempt * numberCountMax;
      next.target.pieceCount = number;
      next.next = { ...planned, number: number + 1 };
      next.phase = "opened";
    });
  }

  #send(): void {
    const { next: { number, entry }, inFlight } = this.#state;
    const { entryCount, windowPieceCount } = this.#scenario;
    if (entry > entryCount) {
      if (inFlight.length === 0) this.#add("the feed ends", (next) => void (next.phase = "done"));
      return;
    }
    // `complete` does not wait for the window.
    if (inFlight.length >= windowPieceCount && entry < entryCount) return;
    this.#add(`the feed sends ${number}`, (next) => {
      next.inFlight.push({ number, entry, phase: "sent", isResent: false });
      next.next = { number: number + 1, entry: entry + 1 };
    });
  }

  #deliver(place: number): void {
    const mistake = this.#mistake;
    const { number, phase, isResent } = this.#state.inFlight[place];
    if (phase === "sent") {
      return this.#add(`the target gets ${number}`, (next) => {
        const delivery = next.inFlight[place];
        const { isApplied, violation } = this.#take(next, delivery);
        delivery.phase = isApplied ? "applied" : "refused";
        return violation;
      });
    }
    if (place > 0 && (phase === "applied" || mistake !== "resend_at_once")) return;
    if (phase === "applied" || mistake === "no_resend") {
      return this.#add(`the feed is done with ${number}`, (next) => void next.inFlight.shift());
    }
    this.#add(`the feed sends ${number} again`, (next) => {
      if (isResent) return violations.refusedTwice;
      Object.assign(next.inFlight[place], { phase: "sent", isResent: true });
      return undefined;
    });
  }

  #take({ target }: State, { number, entry }: Piece): { isApplied: boolean; violation?: string } {
    const mistake = this.#mistake;
    const isComplete = entry === this.#scenario.entryCount;
    if (number <= target.pieceCount && mistake !== "copies_applied") {
      return { isApplied: mistake !== "copies_refused" };
    }
    if (target.isWhole) return { isApplied: false };
    const mayOvertake = mistake === (isComplete ? "complete_overtakes" : "pieces_overtake");
    if (number > target.pieceCount + 1 && !mayOvertake) return { isApplied: false };
    if (entry !== target.entryCount) {
      const violation = entry > target.entryCount ? violations.skipped : violations.twice;
      return { isApplied: true, violation };
    }
    target.pieceCount = number;
    if (isComplete) target.isWhole = true;
    else target.entryCount++;
    return { isApplied: true };
  }

  #faults(): void {
    const { attempt, phase, inFlight, strays, copyCount, target } = this.#state;
    const { attemptCountMax, copyCountMax } = this.#scenario;
    for (const [place, { number }] of strays.entries()) {
      this.#add(
        `the target gets a stray ${number}`,
        (next) => this.#take(next, next.strays.splice(place, 1)[0]).violation,
      );
    }
    const sent = inFlight.filter(({ phase }) => phase === "sent")
      .map(({ number, entry }) => ({ number, entry }));
    for (const piece of copyCount < copyCountMax ? sent : []) {
      this.#add(`a retry doubles ${piece.number}`, (next) => {
        next.strays.push(piece);
        next.copyCount++;
      });
    }
    if (attempt === attemptCountMax || phase !== "feeding") return;
    this.#add(`attempt ${attempt} is given up`, (next) => {
      next.strays.push(...sent);
      next.inFlight = [];
      next.attempt++;
      next.phase = "opening";
      const isOwn = this.#mistake === "place_of_feed";
      const entry = isOwn
        ? Math.min(next.next.entry, this.#scenario.entryCount)
        : target.entryCount;
      next.next = { number: 0, entry };
    });
  }
}
