/** The groups of one feed, by their offset. Nearly always there is only one, which then moves on without any hashing. */
export class Groups<Group extends { readonly offset: string }> {
  #first: Group | undefined;
  #others: Map<string, Group> | undefined;

  get(offset: string): Group | undefined {
    return this.#first?.offset === offset ? this.#first : this.#others?.get(offset);
  }

  /** No other group may have its offset, which must not change until it is deleted. */
  add(group: Group): void {
    if (this.#first === undefined) this.#first = group;
    else (this.#others ??= new Map()).set(group.offset, group);
  }

  delete(group: Group): void {
    if (this.#first === group) this.#first = undefined;
    else if (this.#others?.get(group.offset) === group) this.#others.delete(group.offset);
    if (this.#others?.size === 0) this.#others = undefined;
  }

  list(): Group[] {
    const groups = this.#first === undefined ? [] : [this.#first];
    return this.#others === undefined ? groups : groups.concat([...this.#others.values()]);
  }
}
