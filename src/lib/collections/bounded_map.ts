import { OrderedNameMap } from "./name_map.ts";

/** A map with a maximum size, whose keys clients may choose. When it is full, it drops the entry that was set longest ago. */
export class BoundedMap<Value> extends OrderedNameMap<Value> {
  readonly #sizeMax: number;

  constructor(sizeMax: number) {
    super();
    this.#sizeMax = sizeMax;
  }

  override set(name: string, value: Value): void {
    // A `Map` would keep the entry in its old place.
    this.delete(name);
    super.set(name, value);
    if (this.size <= this.#sizeMax) return;
    const [oldest] = this;
    if (oldest !== undefined) this.delete(oldest[0]);
  }
}
