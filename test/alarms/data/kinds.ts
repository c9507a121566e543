/**
 * The kinds of data that the judge knows. Each is a function that gets the _world_ before the nodes start:
 *
 *   site       the nodes: see ../site.ts
 *   random     returns a seeded number from 0 to below 1
 *   signal     fires when the sequence ends, before the nodes stop
 *   counts     figures for the report; a kind adds its own
 *   isScripted whether the test has named the steps
 *
 * It returns an object with `start`, `act` and `judge`. The other members are optional.
 *
 *   options           for `createCluster()`; the `channels` of all kinds are merged
 *   equip(node)       is called for each node before it starts; may return `{ protocols, ready }`
 *   start()           is called once, when the nodes have met
 *   steps             further steps by name, which lose nothing
 *   before(step)      is called before each step
 *   act()             makes a write or two. It is called every 60 ms during a step, and must not reject.
 *   burst(topics)     writes at the worst moment of a step; by default, it calls `act()` three times
 *   whileCutOff(node) is called once the peers have given that node up. The cut lasts until it resolves.
 *   judge(step)       is called after each step, when all writes have settled. Resolves with the faults, as texts.
 *
 * A step is `{ name, mayLose, mayAlarm, isLast }`: whether it may cost acknowledged writes, and whether the store may
 * report a loss although nothing is missing.
 */
import { actorsAndAlarms } from "./actors.ts";
import { sharedDocuments } from "./documents.ts";
import { histories } from "./histories.ts";
import { latestValues } from "./latest.ts";

export const DATA = { histories, actors: actorsAndAlarms, documents: sharedDocuments, latest: latestValues };
