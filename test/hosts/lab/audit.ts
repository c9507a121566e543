/** Compares what was confirmed with what is kept. Each function returns the faults that it has found. */

function lacking(place, confirmed, kept) {
  const all = new Set(kept), lost = confirmed.filter((text) => !all.has(text));
  return lost.length === 0 ? [] : [`${place} lacks ${lost.length} confirmed writes: ${lost.slice(0, 5)}`];
}

export async function faultsInStore({ nodes: [node], events }, { rooms, tallies }) {
  const faults = [], consumed = events.flatMap(({ type, texts }) => type === "consumed" ? texts : []);
  for (const [room, texts] of Object.entries(rooms)) {
    const history = await node.ask("history", room);
    faults.push(...lacking(room, texts, history), ...lacking("the consumer", texts, consumed));
    if (new Set(history).size < history.length) faults.push(`${room} has a message twice`);
  }
  for (const [name, texts] of Object.entries(tallies)) {
    const tally = await node.ask("tally", name);
    faults.push(...lacking(`the actor ${name}`, texts, Object.keys(tally)));
    if (Object.values(tally).some((times) => times > 1)) faults.push(`the actor ${name} took a call twice`);
  }
  return faults;
}

export function faultsOfLeases(events) {
  const leases = events.filter(({ type, from, to }) => type === "lease" && to > from)
    .sort((a, b) => a.from - b.from);
  return leases.slice(1).flatMap((lease, at) => {
    const former = leases[at], holders = `${former.host} and ${lease.host}`;
    if (lease.from < former.to) return `${holders} held the lease at once, for ${former.to - lease.from} ms`;
    return lease.token > former.token ? [] : `${holders} had the tokens ${former.token} and ${lease.token}`;
  });
}
