/** The game that both servers run, and that their clients check. */

export const THINGS = 100;
export const TICKS_PER_SECOND = 30;
export const TICKS_PER_ROUND = 30;

export interface Scene {
  readonly rooms: number;
  /** In each room. */
  readonly players: number;
  /** JSON writes a fraction with up to 17 digits. */
  readonly positions: "integers" | "fractions";
}

export const SCENES: readonly Scene[] = [
  { rooms: 10, players: 4, positions: "integers" },
  { rooms: 10, players: 4, positions: "fractions" },
  { rooms: 4, players: 16, positions: "integers" },
  { rooms: 4, players: 16, positions: "fractions" },
];

export interface Thing {
  id: number;
  kind: string;
  health: number;
  x: number;
  y: number;
}

export interface World {
  tick: number;
  readonly things: Iterable<Thing>;
}

export interface Room {
  /** The index of its scene, a dash, and a number. */
  readonly name: string;
  readonly world: World;
  /** Sends the changes to the players. */
  show(): void;
}

export function newThings(): Thing[] {
  return Array.from({ length: THINGS }, (_, id) => ({ id, kind: "asteroid", health: 100, x: 0, y: 0 }));
}

export function roomNames(scene: number): string[] {
  return Array.from({ length: SCENES[scene]?.rooms ?? 0 }, (_, number) => `${scene}-${number}`);
}

/** Moves a thing to where it is at a tick. Both coordinates change with each tick. */
export function place(thing: Pick<Thing, "id" | "x" | "y">, tick: number, { positions }: Scene): void {
  const x = (thing.id * 37 + tick * (1.1 + thing.id / 17)) % 1_000;
  const y = (thing.id * 91 + tick * (7.3 - thing.id / 19)) % 1_000;
  thing.x = positions === "integers" ? Math.floor(x) : x;
  thing.y = positions === "integers" ? Math.floor(y) : y;
}

/** Runs one round in the rooms of a scene. Each has its own timer, and they are spread over a tick. */
export async function play(rooms: readonly Room[], scene: number): Promise<void> {
  const playing = rooms.filter(({ name }) => name.startsWith(`${scene}-`));
  const tickMs = 1_000 / TICKS_PER_SECOND;
  await Promise.all(playing.map(async ({ world, show }, at) => {
    await new Promise((resolve) => setTimeout(resolve, tickMs * at / playing.length));
    await new Promise<void>((resolve) => {
      const timer = setInterval(() => {
        const tick = ++world.tick;
        for (const thing of world.things) place(thing, tick, SCENES[scene] as Scene);
        show();
        if (tick % TICKS_PER_ROUND === 0) resolve(clearInterval(timer));
      }, tickMs);
    });
  }));
}
