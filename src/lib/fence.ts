/** Makes calls wait, in their order, for the work that was begun before them. Later work does not delay them. */
export class Fence {
  /** What a call that begins now must wait for. Undefined while the fence is down. Never rejects. */
  turn: Promise<void> | undefined;

  /** Holds later calls back until `work` has settled. */
  raise(work: Promise<unknown>): void {
    const turn: Promise<void> = Promise.allSettled([this.turn, work]).then(() => {});
    this.turn = turn;
    // Comes before the callbacks of all callers, which then run in a row. So no new call gets between them.
    void turn.then(() => {
      if (this.turn === turn) this.turn = undefined;
    });
  }
}
