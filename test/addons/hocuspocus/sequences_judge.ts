/**
 * Remembers each edit, and judges the texts of documents. A text consists of _words_ such as `[17:xxx]`. Editors insert
 * and delete only whole words, so each word is either whole or absent.
 */
import { TEMPLATE } from "./fleet.ts";

const WORD = /\[(\w+):x*\]/g;

/** Returns the words of a text, each as `{ id, index, length }`. */
export function wordsIn(text) {
  return [...text.matchAll(WORD)].map(({ 0: { length }, 1: id, index }) => ({ id, index, length }));
}

export class Judge {
  /** What has gone wrong, other than a wrong text. */
  violations = [];
  /** Each edit has a `kind` (`insert` or `delete`). Its author sets `isSaved` when it is shown as saved. */
  edits = [];
  #words = 0;

  /** Returns the edit that inserts a new word, whose `text` has `filling` more characters than the shortest. */
  insert(name, author, filling = 0) {
    const id = `${++this.#words}`, text = `[${id}:${"x".repeat(filling)}]`;
    this.edits.push({ kind: "insert", name, author, id, text, isSaved: false });
    return this.edits.at(-1);
  }

  delete(name, author, id) {
    this.edits.push({ kind: "delete", name, author, id, isSaved: false });
    return this.edits.at(-1);
  }

  /** Returns what is wrong with `text` as the content of the document `name`. */
  faultsOf(name, text) {
    const edits = this.edits.filter((edit) => edit.name === name), faults = [];
    const [inserts, deletes] = ["insert", "delete"].map((kind) => edits.filter((edit) => edit.kind === kind));
    const written = new Map([["template", TEMPLATE], ...inserts.map(({ id, text }) => [id, text])]);
    const deleted = new Set(deletes.map(({ id }) => id)), present = new Set();
    for (const { id, length } of wordsIn(text)) {
      if (present.has(id)) faults.push(`has ${id} twice`);
      if (written.get(id)?.length !== length) faults.push(`has ${id}, which nobody wrote like that`);
      present.add(id);
    }
    if (text.replace(WORD, "") !== "") faults.push("has a broken word");
    if (!present.has("template")) faults.push("lacks the template");
    for (const { id, author, isSaved } of inserts) {
      if (isSaved && !present.has(id) && !deleted.has(id)) faults.push(`lacks ${id}, saved by ${author}`);
    }
    for (const { id, author, isSaved } of deletes) {
      if (isSaved && present.has(id)) faults.push(`has ${id}, whose deletion was saved by ${author}`);
    }
    return faults;
  }
}

/** Returns nothing if two texts are equal, and otherwise one description of their difference. */
export function differences(text, other) {
  if (text === other) return [];
  const [ids, otherIds] = [text, other].map((each) => new Set(wordsIn(each).map(({ id }) => id)));
  const some = (set) => `${set.size} words (${[...set].slice(0, 5).join(" ")})`;
  return [`lacks ${some(otherIds.difference(ids))}, and has ${some(ids.difference(otherIds))} more`];
}
