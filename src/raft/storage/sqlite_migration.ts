/** Rewrites a database of the first format, which has the same tables as the second but other encodings. */
import type { DatabaseSync } from "node:sqlite";
import type { Random } from "../../lib/random.ts";
import { isFirstFormat, translateEntry, translateState } from "./first_format.ts";
import { encodeEntry, encodeSnapshot } from "./log_codec.ts";
import { FORMAT, RECORD_TABLE } from "./sqlite_tables.ts";
import { drawRaftId, type StoredMember } from "./stored_member.ts";

/**
 * Migrates the database, whose content is `member`, if it has the first format. Returns whether it did. Must be
 * called in a transaction, so that a crash or an error leaves the old content. Throws `malformed`.
 */
export function migrate(db: DatabaseSync, member: StoredMember, random: Random): boolean {
  const { snapshot, entries } = member;
  if (snapshot === undefined) return false;
  if (snapshot.data.byteLength === 0) migrateWitness(db, member, random);
  else if (isFirstFormat(snapshot.data)) {
    const data = translateState(snapshot.data);
    db.prepare("UPDATE snapshot SET bytes = ?").run(encodeSnapshot({ ...snapshot, data }));
    const update = db.prepare("UPDATE entry SET bytes = ? WHERE position = ?");
    for (const entry of entries) {
      if (entry.type !== "normal") continue;
      update.run(encodeEntry({ ...entry, data: translateEntry(entry.data) }), entry.index);
    }
  } else return false;
  db.exec(`PRAGMA user_version = ${FORMAT}`);
  return true;
}

/**
 * In the first format, a witness process stored its vote as a member without a state, whose snapshot ended at the
 * acknowledged entry. Moves the vote to the table of records, in the form of witness/recorded_voter.ts.
 */
function migrateWitness(db: DatabaseSync, member: StoredMember, random: Random): void {
  const { raftId, clusterId, hardState, offset, offsetTerm } = member;
  const content = [hardState?.term ?? 0, hardState?.vote ?? 0, offsetTerm, offset, 0].join(" ");
  db.exec(RECORD_TABLE);
  db.prepare("INSERT OR IGNORE INTO record VALUES (?, ?)").run(`${clusterId} ${raftId}`, content);
  db.exec("DELETE FROM snapshot");
  db.prepare(
    `UPDATE member SET raft_id = ?, cluster_id = NULL, term = NULL, vote = NULL, commit_index = NULL,
    offset_index = 0, offset_term = 0`,
  ).run(drawRaftId(random));
}
